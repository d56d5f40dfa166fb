// @module-tag full
// @module-tag mysql
// @module-tag mariadb

import { createEngine, type LockLog, type LogEntry, type LogStore } from 'holdfast/engine'
import { expect, it, onTestFinished } from 'vitest'
import { createStore } from '../../../src/engines/mysql/create.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { loseReply, withLostReplies } from '../../support/faults/lost-replies.ts'
import { realTime } from '../contract/real-time.ts'
import { describeFlavors } from '../mysql/support.ts'
import { engineModel } from './model.ts'

const RUNS = Number(process.env['HOLDFAST_MODEL_RUNS'] ?? 40)

/** Far longer than any history takes, so that only a simulated pause expires an entry. */
const SHORT_MS = 60_000

/** A step of the server's clock, which applies to all later times. */
interface Jump {
  readonly atUs: number
  readonly byUs: number
}

/** Simulates the passage of time by shifting the times that the server reports. */
function withJumps(store: LogStore, jumps: readonly Jump[]): LogStore {
  const originals = new WeakMap<LogEntry, LogEntry>()
  const shift = (us: number) => jumps.reduce((sum, one) => sum + (us > one.atUs ? one.byUs : 0), us)
  const shiftLog = ({ snapshot, entries }: LockLog): LockLog => ({
    snapshot,
    entries: entries.map((entry) => {
      const shifted = { ...entry, timeUs: shift(entry.timeUs) }
      originals.set(shifted, entry)
      return shifted
    }),
  })
  return {
    name: store.name,
    connect: async (signal) => await store.connect?.(signal),
    append: async (...args) => shiftLog(await store.append(...args)),
    async read(...args) {
      const { timeUs = 0, logs } = await store.read(...args)
      const shifted = [...logs].map(([name, log]) => [name, shiftLog(log)] as const)
      return { timeUs: shift(timeUs), logs: new Map(shifted) }
    },
    compact: (name, entries, ...rest) =>
      store.compact(
        name,
        entries.map((entry) => originals.get(entry) as LogEntry),
        ...rest,
      ),
    names: (...args) => store.names(...args),
    close: () => store.close(),
  }
}

describeFlavors(({ flavor, database }) => {
  it(
    'matches the reference queue on random histories',
    async () => {
      const { url } = await database()
      const jumps: Jump[] = []
      const options = { commandTimeoutMs: 10_000, fenceTtlMs: 86_400_000 }
      const [clockStore] = createStore(url, options)
      onTestFinished(() => clockStore.close())
      const { signal } = new AbortController()
      await clockStore.connect?.(signal)
      const { steps, inconclusive } = await engineModel({
        name: flavor,
        async start() {
          const engines: ReturnType<typeof createEngine>[] = []
          return {
            ...realTime(systemClock),
            async engine() {
              const store = withJumps(createStore(url, options)[0], jumps)
              engines.unshift(withLostReplies(createEngine(store, options)))
              return engines[0] as (typeof engines)[number]
            },
            async advance(ms) {
              const { timeUs = 0 } = await clockStore.read([], true, signal)
              jumps.push({ atUs: timeUs, byUs: ms * 1000 })
            },
            loseReply,
            stop: async () => void (await Promise.all(engines.map((engine) => engine.close()))),
          }
        },
        kinds: ['mutex', 'semaphore', 'read-write', 'election'],
        runs: RUNS,
        file: 'test/engines/model/mysql.test.ts',
        shortMs: SHORT_MS,
        concurrent: true,
      })
      expect(inconclusive).toBe(0)
      expect(steps).toBeGreaterThan(RUNS * 5)
    },
    240_000 + RUNS * 2000,
  )
})
