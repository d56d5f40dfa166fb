import { groupBy, isDisturbed, isImpaired, operationsOf, spanOf } from '../queries.ts'
import type { Workload } from '../workload.ts'
import { runCli } from './cli.ts'

const TICK_MS = 4000
const PERIOD_MS = 3_600_000

/** An hourly job, with a new name in place of each new hour. Callers can be a minute late. */
export const workload: Workload = {
  draw: (random) => ({
    ttlMs: random.pick([2000, 10_000]),
    minHoldMs: PERIOD_MS / 2,
    isShared: true,
  }),

  run(client, { ttlMs }) {
    const { holdfast, random } = client
    const { oncePer } = client.load('holdfast')
    const tick = (): Promise<void> => {
      const age = random.chance(0.6) ? 0 : random.integer(1, 15)
      const name = `${client.id}:${Math.floor(client.wallMs / TICK_MS) - age}`
      if (random.chance(0.015)) {
        const flags = ['--ttl', '10s', '--once-per', '1h']
        return client.call('cli', name, (call) => runCli(client, call, flags), { flags })
      }
      return client.call('oncePer', name, async (call) => {
        // A run that outlasts its lease uses up the period, like one that crashes.
        const expires = random.chance(0.3)
        const terms = expires ? { ttlMs: 2000, renew: false } : { ttlMs }
        const workMs = expires ? 3 * terms.ttlMs : random.between(0, 300)
        const mutex = holdfast.mutex(name, terms)
        return (await oncePer(mutex, PERIOD_MS, (lease) => call.hold(lease, terms, workMs))).ran
      })
    }
    return client.repeat(tick, { pauseMs: 2000 })
  },

  *check(history, id) {
    const runs = groupBy(history.leases, ({ lock }) => lock)
    for (const [lock, calls] of groupBy(operationsOf(history, id), (call) => call.lock)) {
      const [first, second] = runs.get(lock) ?? []
      if (first && second) {
        const message = `ran in ${first.operation.id} and again in ${second.operation.id}`
        const span = { from: first.operation.invokedAt, to: second.from }
        yield { check: 'repeat', message, lock, victim: first, ...span }
      }
      // A caller that dies or fails just after its grant uses up the period, as documented.
      const isSound = (call: (typeof calls)[number]): boolean =>
        call.output === false && !isImpaired(history, call.process, spanOf(call))
      const span = { from: calls[0]!.invokedAt, to: spanOf(calls[0]!).to }
      if (first || !calls.every(isSound)) continue
      const isExempt = isDisturbed(history, span, calls[0])
      yield { check: 'omission', message: 'every caller skipped the job', lock, isExempt, ...span }
    }
  },
}
