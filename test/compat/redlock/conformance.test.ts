import * as compat from 'holdfast/redlock'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { RedisFixture } from '../fixture.ts'
import { originalRedlock, type RedlockModule } from '../originals.ts'
import { programs } from './programs.ts'

/** The original exports its class only as the default export. */
const original: RedlockModule = { ...originalRedlock, Redlock: originalRedlock.default }

describe('holdfast/redlock and redlock 5', () => {
  let fixture: RedisFixture

  beforeAll(async () => {
    fixture = await RedisFixture.start()
  })

  afterAll(async () => {
    await fixture.stop()
  })

  it.each(Object.entries(programs))('%s in the same way', async (_, program) => {
    const [a, b] = [fixture.name(), fixture.name()]
    const context = { fixture, client: fixture.client, a, b }
    const expected = await program({ ...context, library: original })
    await fixture.client.del(a, b)
    expect(await program({ ...context, library: compat })).toEqual(expected)
  })

  it('exclude each other on the same resource, in both directions', async () => {
    const name = fixture.name()
    const old = new original.Redlock([fixture.client], { retryCount: 0 })
    const ours = new compat.Redlock([fixture.other()], { retryCount: 0 })
    const first = await old.acquire([name], 5000)
    await expect(ours.acquire([name], 5000)).rejects.toThrow(compat.ExecutionError)
    const waiting = ours.acquire([name], 5000, { retryCount: -1 })
    await first.release()
    const second = await waiting
    await expect(old.acquire([name], 5000)).rejects.toThrow(original.ExecutionError)
    await second.release()
    await (await old.acquire([name], 5000)).release()
  })
})
