// @module-tag full
import { expect, it } from 'vitest'
import { connect } from '../clients/raw-redis.ts'
import { type Pair, type Switch, startPair } from './roles.ts'

/** Switches roles, and returns the result of a write on an old and on a new connection. */
async function switched(pair: Pair, how: Switch): Promise<{ old: unknown; fresh: unknown }> {
  const before = await connect(pair.front.port)
  const was = pair.primary
  await before.call('set', 'kept', was.port)
  await pair.switchRoles(how)
  expect(pair.primary).not.toBe(was)
  const fresh = await connect(pair.front.port)
  expect(await fresh.call('get', 'kept')).toBe(String(was.port))
  const errorCode = (error: unknown): string => String(error).replace(/^.*?(?=[A-Z]{5})|\s.*/g, '')
  const outcome = {
    old: await before.call('set', 'a', 1).catch(errorCode),
    fresh: await fresh.call('set', 'a', 1),
  }
  before.close()
  fresh.close()
  await pair.restore()
  return outcome
}

it('moves an address between servers without losing data', async () => {
  await using pair = await startPair()
  const fresh = 'OK'
  for (const by of ['FAILOVER', 'REPLICAOF'] as const) {
    expect(await switched(pair, { by })).toEqual({ old: 'READONLY', fresh })
    expect(await switched(pair, { by, old: 'primary' })).toEqual({ old: 'OK', fresh })
    expect(await switched(pair, { by, old: 'gone' })).toMatchObject({ fresh })
    expect(await switched(pair, { by, lateMs: 50, cut: true })).toMatchObject({ fresh })
  }
})

it('moves an address between the nodes of a Cluster', async () => {
  await using pair = await startPair({ cluster: true })
  const moved = await switched(pair, {})
  expect(moved).toEqual({ old: 'MOVED', fresh: 'OK' })
  expect(await switched(pair, { old: 'gone' })).toMatchObject({ fresh: 'OK' })
})
