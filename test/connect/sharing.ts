import { type Holdfast, type Lease } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import { expect } from 'vitest'
import { freshName } from '../../src/testing/contract/steps.ts'
import { CliSandbox } from '../cli/support.ts'
import { KINDS } from '../engines/redis/recovery/support.ts'

export const OPTIONS = { ttlMs: 60_000, commandTimeoutMs: 20_000, requestTimeoutMs: 60_000 }
/** No test spans two ticks of this period. */
export const RARELY = { cron: '0 0 1 7 *' }

/** Uses every feature through each connection. Only the first of each group may get its turn. */
export async function expectSharing(groups: Holdfast[][], name = freshName()): Promise<void> {
  const leases: (Lease | null)[] = []
  for (const group of groups) {
    for (const [at, holdfast] of group.entries()) {
      const ran: string[] = []
      for (const [kind, tryLock] of KINDS) {
        leases.push(await tryLock(holdfast, name + kind))
        if (leases.at(-1)) ran.push(kind)
      }
      const owned = holdfast.mutex(`${name}owned`).ownedBy(freshName())
      if (await owned.tryAcquire()) ran.push('owned')
      await holdfast.once(name, () => ran.push('once'))
      await holdfast.mutex(`${name}hold`).tryRun(() => ran.push('hold'), { minHoldMs: 1_800_000 })
      await runTick(holdfast, `${name}job`, RARELY, () => void ran.push('job'))
      const all = [...KINDS.map(([kind]) => kind), 'owned', 'once', 'hold', 'job']
      expect(ran, `${at}: ${JSON.stringify(holdfast.location)}`).toEqual(at === 0 ? all : [])
    }
  }
  for (const lease of leases) expect(await lease?.release()).not.toBe(false)
}

export async function cli(url: string, ...args: string[]) {
  const sandbox = new CliSandbox()
  return await sandbox.runInProcess(args, { HOLDFAST_URL: url }).finally(() => sandbox.dispose())
}
