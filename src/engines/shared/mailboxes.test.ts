import { describe, expect, it } from 'vitest'
import { Mailboxes } from './mailboxes.ts'

const entry = { name: 'm', identity: 'abc' }
const POLL_HINT = { state: 'waiting', lookMs: 0 }
const GRANT = { fence: 7, ttlMs: 400, aliveUntil: 50_300 }

/** The last exchange of `abc`, sent at 1000, let it count as alive until 50300. */
function setUp() {
  const counts: number[] = []
  const mailboxes = new Mailboxes((waits) => counts.push(waits))
  mailboxes.expect(entry)
  mailboxes.joined(entry, { sentAt: 1000, aliveUntil: 50_300 }, 'here')
  const controller = new AbortController()
  const next = (identity = 'abc') => mailboxes.next({ name: 'm', identity }, controller.signal)
  return { mailboxes, controller, counts, next }
}

describe('a grant that is pushed', () => {
  it('lasts from the last exchange on', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.push('abc', GRANT)
    expect(await waiting).toEqual({ state: 'held', fence: 7, deadline: 1400 })
  })

  it('is a hint to look when it belongs to another exchange', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.push('abc', { ...GRANT, aliveUntil: 50_299 })
    expect(await waiting).toMatchObject(POLL_HINT)
  })

  it('may be faster than the answer that it builds on', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.push('abc', { ...GRANT, aliveUntil: 50_400 })
    mailboxes.joined(entry, { sentAt: 1100, aliveUntil: 50_400 })
    expect(await next()).toEqual({ state: 'held', fence: 7, deadline: 1500 })
  })

  it('may be older than a request that left the place as it was', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.joined(entry, { sentAt: 1100, aliveUntil: 50_300 })
    mailboxes.push('abc', GRANT)
    expect(await next()).toMatchObject({ deadline: 1400 })
  })

  it('never starts a place a second time when it comes again', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.push('abc', GRANT)
    expect(await next()).toMatchObject({ state: 'held' })
    // It lost the lease, and stands in the line once more.
    const again = next()
    mailboxes.joined(entry, { sentAt: 1500, aliveUntil: 50_800 })
    mailboxes.push('abc', GRANT)
    expect(await again).toMatchObject(POLL_HINT)
  })
})

describe('news', () => {
  it('that came before anybody asked are kept, and told once', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.push('abc', GRANT)
    // A later hint does not cover the grant.
    mailboxes.notify(entry)
    expect(await next()).toMatchObject({ state: 'held', fence: 7 })
    let told = false
    void next().then(() => {
      told = true
    })
    await Promise.resolve()
    expect(told).toBe(false)
  })

  it('for others, or for those who left, are dropped', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.push('abd', GRANT)
    const waiting = next()
    mailboxes.left(entry)
    expect(await waiting).toMatchObject(POLL_HINT)
    mailboxes.push('abc', GRANT)
    mailboxes.notify(entry)
    expect([mailboxes.expected, mailboxes.waits]).toEqual([0, 0])
    mailboxes.expect(entry)
    mailboxes.notify(entry, { state: 'held', fence: 9, deadline: 1 })
    expect(await next()).toMatchObject({ fence: 9 })
  })

  it('are kept for nobody whose first claim was refused', () => {
    const { mailboxes } = setUp()
    const other = { name: 'm', identity: 'abd' }
    mailboxes.expect(other)
    mailboxes.refused(other)
    expect(mailboxes.expected).toBe(1)
  })

  it('that a look found late are not told again', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.found(entry, { state: 'held', fence: 7, deadline: 1 })
    expect(await next()).toMatchObject({ fence: 7 })
    let told = false
    void next().then(() => {
      told = true
    })
    mailboxes.found(entry, { state: 'held', fence: 7, deadline: 1 })
    await Promise.resolve()
    expect(told).toBe(false)
  })

  it('reach a call that has waited since before a claim was refused', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.refused(entry)
    expect(mailboxes.notOnChannel('there')).toMatchObject([entry])
    mailboxes.expect(entry)
    mailboxes.joined(entry, { sentAt: 1100, aliveUntil: 50_400 })
    mailboxes.push('abc', { ...GRANT, aliveUntil: 50_400 })
    expect(await waiting).toMatchObject({ state: 'held', deadline: 1500 })
  })

  it('are over when the place has looked, but not a grant', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.wakeAll()
    mailboxes.polling(entry)
    const waiting = next()
    mailboxes.push('abc', GRANT)
    expect(await waiting).toMatchObject({ fence: 7 })
    mailboxes.expect(entry)
    mailboxes.notify(entry, { state: 'held', fence: 8, deadline: 1 })
    mailboxes.polling(entry)
    expect(await next()).toMatchObject({ fence: 8 })
  })

  it('make everybody look when messages may be missing', async () => {
    const { mailboxes, next } = setUp()
    const all = [next(), next('abd')]
    mailboxes.wakeAll()
    expect(await Promise.all(all)).toMatchObject([POLL_HINT, POLL_HINT])
  })

  it('are waited for until the signal or the end', async () => {
    const { controller, counts, mailboxes, next } = setUp()
    const both = [next(), next()]
    controller.abort('enough')
    for (const waiting of both) await expect(waiting).rejects.toBe('enough')
    await expect(next()).rejects.toBe('enough')
    expect(counts).toEqual([1, 2, 1, 0])
    // Nobody is woken twice.
    mailboxes.push('abc', GRANT)
    const { signal } = new AbortController()
    expect(await mailboxes.next(entry, signal)).toMatchObject({ fence: 7 })
    const last = mailboxes.next(entry, signal)
    mailboxes.close()
    await expect(last).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED', lock: 'm' })
    await expect(mailboxes.next(entry, signal)).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })

  it('that were lost make only the waiters of their lock look', async () => {
    const { controller, mailboxes, next } = setUp()
    const told: unknown[] = []
    const other = mailboxes.next({ name: 'n', identity: 'def' }, controller.signal)
    const waiting = other.then((each) => told.push(each))
    const first = next()
    mailboxes.wakeLock('m')
    mailboxes.wakeLock('m')
    expect(await first).toMatchObject(POLL_HINT)
    expect(told).toEqual([])
    mailboxes.wakeLock('n')
    await waiting
    expect(told).toMatchObject([POLL_HINT])
  })
})

describe('a place that waits', () => {
  it('is looked for where its line has another channel than this one', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    expect(mailboxes.channelOf(entry)).toBe('here')
    expect(mailboxes.notOnChannel('here')).toEqual([])
    expect(mailboxes.notOnChannel('there')).toMatchObject([entry])
    expect(mailboxes.notOnChannel(undefined)).toMatchObject([entry])
    mailboxes.wakeMoved(() => 'here')
    mailboxes.wakeMoved(() => 'there')
    expect(await waiting).toMatchObject(POLL_HINT)
  })

  it('is one of those that somebody else may have granted, until it is told anything', async () => {
    const { mailboxes, next } = setUp()
    const later = { name: 'm', identity: 'abd' }
    mailboxes.waiting(later)
    expect([...mailboxes.awaited()]).toEqual(['m'])
    mailboxes.wakeFirst('m')
    expect(await next()).toMatchObject(POLL_HINT)
    expect([mailboxes.awaits(entry), mailboxes.awaits(later)]).toEqual([false, true])
    mailboxes.waiting(entry)
    expect(mailboxes.awaits(entry)).toBe(true)
    mailboxes.notify(entry, { state: 'held', fence: 7, deadline: 1 })
    mailboxes.reset()
    expect(await next()).toMatchObject(POLL_HINT)
    mailboxes.settled(later)
    mailboxes.settled(entry, { state: 'held', fence: 7, deadline: 1 })
    expect([...mailboxes.awaited()]).toEqual([])
  })
})

describe('places of a process', () => {
  const other = { name: 'n', identity: 'def' }
  const identities = (entries: readonly { identity: string }[]) =>
    entries.map((one) => one.identity)

  it('are told of a channel on which they would hear nothing, unless they know their grant', () => {
    const { mailboxes } = setUp()
    mailboxes.expect(other)
    // Nobody expects anything for it.
    mailboxes.joined({ name: 'm', identity: 'gone' }, { sentAt: 1000, aliveUntil: 50_300 })
    expect(identities(mailboxes.notOnChannel('there'))).toEqual(['abc'])
    expect(identities(mailboxes.notOnChannel('here'))).toEqual([])
    mailboxes.found(other)
    mailboxes.push('abc', GRANT)
    expect(identities(mailboxes.notOnChannel(undefined))).toEqual([])
  })

  it('name each lock once that they wait for without news', () => {
    const { mailboxes } = setUp()
    expect([...mailboxes.awaited()]).toEqual(['m'])
    for (const each of [other, { name: 'm', identity: 'ghi' }]) {
      mailboxes.expect(each)
      mailboxes.joined(each, { sentAt: 1000, aliveUntil: 50_300 })
    }
    expect([...mailboxes.awaited()]).toEqual(['m', 'n'])
    mailboxes.wakeFirst('n')
    expect([...mailboxes.awaited()]).toEqual(['m'])
    expect([mailboxes.awaits(other), mailboxes.awaits(entry)]).toEqual([false, true])
    mailboxes.wakeFirst('m')
    expect(mailboxes.awaits(entry)).toBe(false)
    expect([...mailboxes.awaited()]).toEqual(['m'])
    mailboxes.found({ name: 'm', identity: 'ghi' })
    expect([...mailboxes.awaited()]).toEqual([])
  })
})
