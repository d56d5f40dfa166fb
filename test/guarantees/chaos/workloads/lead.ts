import { SHORT_TTLS_MS, type Workload } from '../workload.ts'

/** Leaders serve a short term and resign, or keep working until `maxHoldMs` ends the term. */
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
        }, terms)
      })
    return client.repeat(lead)
  },
}
