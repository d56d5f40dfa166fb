import type { Mailboxes } from '../shared/mailboxes.ts'

/**
 * Delivers a Pub/Sub message to its waiters. Each line is a grant, "identity fence granted-at-us
 * ttl-ms alive-until-ms", or a bare identity, which requests a poll. An empty message is a probe
 * for subscribers.
 *
 * A grant only triggers a poll if `trustsGrants` is false or the last field is missing. Version
 * 0.1.0 omits that field, and may revoke a grant after publishing it.
 */
export function deliver(mailboxes: Mailboxes, text: string, trustsGrants: boolean): void {
  if (text === '') return
  for (const line of text.split('\n')) {
    const [identity = '', fence, , ttlMs, aliveUntil] = line.split(' ')
    if (trustsGrants && aliveUntil !== undefined) {
      const grant = { fence: Number(fence), ttlMs: Number(ttlMs), aliveUntil: Number(aliveUntil) }
      mailboxes.push(identity, grant)
    } else mailboxes.notify({ name: '', identity })
  }
}
