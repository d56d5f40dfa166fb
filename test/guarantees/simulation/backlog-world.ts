/** The world of a backlog on the simulated clock. */
import { type Clock, createHoldfast, type Finding } from 'holdfast'
import { schedule, scheduleEach } from 'holdfast/schedule'
import { sleep } from '../../../src/core/contract/clock.ts'
import { faultyEngine } from '../../../src/testing/faulty-engine.ts'
import { SimulatedClock, seededRandom } from '../../../src/testing/time/simulated-clock.ts'
import { startApplication } from '../backlog/application.ts'
import type { Entry, Event } from '../backlog/history.ts'
import type { Table } from '../backlog/table.ts'
import type { World } from '../backlog/world.ts'
import { LossyServer } from './lossy-server.ts'

const START = Date.parse('2027-03-10T08:58:00Z')

export function simulatedWorld(seed: number, pauseMs: number): World {
  const time = new SimulatedClock()
  const random = seededRandom(seed)
  const now = (): number => START + Math.floor(time.now())
  const server = new LossyServer(time, () => START * 1000 + Math.floor(time.now() * 1000))
  const observer = createHoldfast({ engine: server.connect(), clock: time, random })
  const events: Event[] = []
  const stops = new Map<number, () => Promise<void>>()
  const killed = new Set<number>()
  let table: Table
  return {
    events,
    slackMs: 500,
    pauseMs,
    now,
    sleep: (ms) => time.advance(ms),
    save(saved) {
      table = saved
    },
    start(replica, settings) {
      // Every request waits for a timer, so a replica without timers is dead.
      const clock: Clock = {
        now: () => time.now(),
        setTimer: (action, ms) => time.setTimer(() => killed.has(replica) || action(), ms),
      }
      const engine = faultyEngine(server.connect(), { clock, random, plan: [{ delayMs: 2 }] })
      const holdfast = createHoldfast({ engine, clock, random })
      const log = (entry: Entry): void => void events.push({ ...entry, replica, at: now() })
      const emitWarning = ({ code, seen, advice }: Finding): void =>
        log({ type: 'warning', code, message: `${seen} ${advice}` })
      Object.assign(holdfast.runtime, { emitWarning })
      const host = {
        holdfast,
        library: { schedule, scheduleEach },
        now,
        sleep: (ms: number, signal?: AbortSignal) => sleep(clock, ms, signal),
        readTable: () => table,
        log,
      }
      stops.set(replica, startApplication(host, settings))
    },
    stop: (replica) => void stops.get(replica)!(),
    kill(replica) {
      killed.add(replica)
      events.push({ type: 'killed', replica, at: now() })
    },
    snapshot: async () => server.snapshot(),
    loseData: () => server.restart(pauseMs),
    jobs: () => observer.jobs(),
  }
}
