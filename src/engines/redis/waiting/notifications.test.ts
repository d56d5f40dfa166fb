import { describe, expect, it } from 'vitest'
import { Mailboxes } from '../../shared/mailboxes.ts'
import { deliver } from './notifications.ts'

const POLL = { state: 'waiting', lookMs: 0 }

/** Waiters last confirmed at local time 1000, whose entries expire at server time 50300. */
function setUp(...identities: readonly string[]) {
  const mailboxes = new Mailboxes()
  const { signal } = new AbortController()
  const waiting = identities.map((identity) => {
    const entry = { name: 'm', identity }
    mailboxes.track(entry)
    mailboxes.markWaiting(entry, { sentAt: 1000, aliveUntil: 50_300 })
    return mailboxes.wait(entry, signal)
  })
  return { mailboxes, waiting }
}

describe('a pub/sub message', () => {
  it.each([
    ['carries a grant', 'abc 7 50020000 400 50300', true, { state: 'held', fence: 7 }],
    ['of a server that may take the grant back is a hint', 'abc 7 50020000 400', true, POLL],
    ['is a hint where replicas must have the grant', 'abc 7 50020000 400 50300', false, POLL],
    ['that is only a name is a hint', 'abc', true, POLL],
  ] as const)('%s', async (_, text, trustsGrants, expected) => {
    const { mailboxes, waiting } = setUp('abc')
    // An empty message only probes for subscribers.
    deliver(mailboxes, '', trustsGrants)
    deliver(mailboxes, text, trustsGrants)
    expect(await waiting[0]).toMatchObject(expected)
  })

  it('can notify several waiters', async () => {
    const { mailboxes, waiting } = setUp('abc', 'abd', 'abe')
    const grants = ['abe 9 50000000 400 50300', 'abc 7 50000000 300 50300', 'abx 8 5 400 50300']
    deliver(mailboxes, [...grants, 'abd'].join('\n'), true)
    expect(await Promise.all(waiting)).toMatchObject([
      { state: 'held', fence: 7, deadline: 1300 },
      POLL,
      { state: 'held', fence: 9, deadline: 1400 },
    ])
  })
})
