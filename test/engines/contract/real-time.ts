import { setTimeout as wait } from 'node:timers/promises'
import type { ContractEnvironment } from 'holdfast/testing'
import type { Clock } from '../../../src/core/contract/clock.ts'
import { until } from '../../support/until.ts'

/** The time-related members of a world that runs on a real clock. */
export function realTime(clock: Clock): Pick<ContractEnvironment, 'clock' | 'advance' | 'settle'> {
  return {
    clock,
    async advance(ms) {
      const end = clock.now() + ms
      while (clock.now() < end) await wait(end - clock.now())
    },
    async settle(condition) {
      // A waiter in the contract polls after 20 s anyway, which would hide a lost notification.
      await until(condition, { what: 'the condition of a property', timeoutMs: 15_000 })
    },
  }
}
