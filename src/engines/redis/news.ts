import type { Mailboxes } from '../shared/mailboxes.ts'

/**
 * Hands out a message of a server: lines of the form "identity fence granted-at-us ttl-ms
 * alive-until-ms", or "identity" alone: look. An empty one only asks the server whether anybody
 * listens. Grants by version 0.1.0 end before the last word: they are hints, as it publishes some
 * that it then takes back. `isFinal` is false where replicas must have a grant: a message does not
 * say that they do.
 */
export function deliver(mailboxes: Mailboxes, text: string, isFinal: boolean): void {
  if (text === '') return
  for (const line of text.split('\n')) {
    const [identity = '', fence, , ttlMs, aliveUntil] = line.split(' ')
    if (isFinal && aliveUntil !== undefined) {
      const grant = { fence: Number(fence), ttlMs: Number(ttlMs), aliveUntil: Number(aliveUntil) }
      mailboxes.push(identity, grant)
    } else mailboxes.notify({ name: '', identity })
  }
}
