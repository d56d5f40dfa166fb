import type { Client } from '../worker/client.ts'
import { SHORT_TTLS_MS, type Workload } from '../workload.ts'

/** Leaders serve a short term and resign or throw, or keep working until `maxHoldMs` ends the term. */
export const workload: Workload = {
  draw: (random) => ({ ttlMs: random.pick(SHORT_TTLS_MS) }),

  run(client, { ttlMs }) {
    const terms = { ttlMs, maxHoldMs: 2000 }
    const election = client.holdfast.election(client.id)
    const lead = (): Promise<void> =>
      client.call('lead', client.id, async (call) => {
        call.progress = 'nothing'
        await election.lead(async ({ lease, signal, fence }) => {
          // Each term is an operation, because `lead` outlives one that hangs or is lost.
          const term = client.begin('term', client.id)
          const seen = {
            get held() {
              return lease.held
            },
            signal,
            fence,
          }
          const workMs = client.random.chance(0.2) ? 10_000 : client.random.between(50, 1200)
          term.succeed(await term.hold(seen, { ...terms, reusesGrant: true }, workMs))
          if (!signal.aborted && client.random.chance(0.2)) throw leaderError(client)
        }, terms)
      })
    return client.repeat(lead)
  },
}

/** The checkers accept a rejection of `lead` only with the code `WORK_FAILED`. */
function leaderError(client: Client): Error {
  const message = 'The leader failed.'
  // In a release, every error rejects `lead`.
  if (client.settings.deployment.version !== 'current') {
    return Object.assign(new Error(message), { code: 'WORK_FAILED' })
  }
  if (client.random.chance(0.75)) return new Error(message)
  const { NonRetryableError } = client.load('holdfast/schedule')
  return Object.assign(new NonRetryableError(message), { code: 'WORK_FAILED' })
}
