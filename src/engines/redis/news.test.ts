import { describe, expect, it } from 'vitest'
import { Mailboxes } from '../shared/mailboxes.ts'
import { deliver } from './news.ts'

const LOOK = { state: 'waiting', lookMs: 0 }

/** Places of a lock that the line last heard of at 1000, until 50300 by its clock. */
function world(...identities: readonly string[]) {
  const mailboxes = new Mailboxes()
  const { signal } = new AbortController()
  const waiting = identities.map((identity) => {
    const place = { name: 'm', identity }
    mailboxes.expect(place)
    mailboxes.joined(place, { sentAt: 1000, aliveUntil: 50_300 })
    return mailboxes.next(place, signal)
  })
  return { mailboxes, waiting }
}

describe('a message of a server', () => {
  it.each([
    ['carries a grant', 'abc 7 50020000 400 50300', true, { state: 'held', fence: 7 }],
    ['of a server that may take the grant back is a hint', 'abc 7 50020000 400', true, LOOK],
    ['is a hint where replicas must have the grant', 'abc 7 50020000 400 50300', false, LOOK],
    ['that is only a name is a hint', 'abc', true, LOOK],
  ] as const)('%s', async (_, text, isFinal, expected) => {
    const { mailboxes, waiting } = world('abc')
    // Only a question who listens.
    deliver(mailboxes, '', isFinal)
    deliver(mailboxes, text, isFinal)
    expect(await waiting[0]).toMatchObject(expected)
  })

  it('may speak to several places', async () => {
    const { mailboxes, waiting } = world('abc', 'abd', 'abe')
    const grants = ['abe 9 50000000 400 50300', 'abc 7 50000000 300 50300', 'abx 8 5 400 50300']
    deliver(mailboxes, [...grants, 'abd'].join('\n'), true)
    expect(await Promise.all(waiting)).toMatchObject([
      { state: 'held', fence: 7, deadline: 1300 },
      LOOK,
      { state: 'held', fence: 9, deadline: 1400 },
    ])
  })
})
