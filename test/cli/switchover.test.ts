import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { type Pair, startPair } from '../support/servers/roles.ts'
import { CliSandbox, until } from './support.ts'

let pair: Pair
let sandbox: CliSandbox

beforeAll(async () => {
  pair = await startPair()
})
afterAll(async () => {
  await pair?.stop()
})
beforeEach(() => {
  sandbox = new CliSandbox()
  sandbox.url = pair.url
})
afterEach(() => sandbox.dispose())

it.each([
  { by: 'FAILOVER' },
  { by: 'REPLICAOF', lateMs: 300 },
  { by: 'FAILOVER', old: 'gone' },
] as const)(
  'a job survives a planned switchover, and the next waiter gets the lock: %o',
  async (how) => {
    // A short grace period leaves the switch more than three seconds after a renewal is due.
    const ttl = ['--ttl', '6', '--grace', '0.1']
    const job = sandbox.holdfast(['run', 'job', ...ttl, '-c', 'echo ready; read _; echo done'])
    await until(() => job.out.includes('ready'), { what: 'the job to begin' })
    const next = sandbox.holdfast(['run', '-v', 'job', ...ttl, '--', 'echo', 'next'])
    await until(() => next.err.includes('waiting'), { what: 'the next one to wait' })
    await pair.switchRoles(how)

    const left = async (): Promise<number> =>
      Number(await pair.primary.call('pttl', 'holdfast:job'))
    let least = await left()
    const renewed = async (): Promise<boolean> => {
      const now = await left()
      least = Math.min(least, now)
      return now > least + 500
    }
    await until(renewed, { what: 'the lease to be renewed at the new primary' })
    job.type('\n')
    expect(await job.end(), job.err).toMatchObject({ code: 0, out: 'ready\ndone\n' })
    expect(await next.end()).toMatchObject({ code: 0, out: 'next\n' })
    await pair.restore()
  },
)
