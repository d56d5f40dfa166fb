import { describe, expect, it } from 'vitest'
import { Mailboxes } from './mailboxes.ts'

const entry = { name: 'm', identity: 'abc' }
const POLL_HINT = { state: 'waiting', lookMs: 0 }
const GRANT = { fence: 7, ttlMs: 400, aliveUntil: 50_300 }

/** The last exchange of `abc`, sent at 1000, let it count as alive until 50300. */
function setUp() {
  const counts: number[] = []
  const mailboxes = new Mailboxes((waits) => counts.push(waits))
  mailboxes.track(entry)
  mailboxes.markWaiting(entry, { sentAt: 1000, aliveUntil: 50_300 }, 'here')
  const controller = new AbortController()
  const next = (identity = 'abc') => mailboxes.wait({ name: 'm', identity }, controller.signal)
  return { mailboxes, controller, counts, next }
}

describe('a grant that is pushed', () => {
  it('lasts from the last exchange on', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.notifyGrant('abc', GRANT)
    expect(await waiting).toEqual({ state: 'held', fence: 7, deadline: 1400 })
  })

  it('is a hint to look when it belongs to another exchange', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.notifyGrant('abc', { ...GRANT, aliveUntil: 50_299 })
    expect(await waiting).toMatchObject(POLL_HINT)
  })

  it('may be faster than the answer that it builds on', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyGrant('abc', { ...GRANT, aliveUntil: 50_400 })
    mailboxes.markWaiting(entry, { sentAt: 1100, aliveUntil: 50_400 })
    expect(await next()).toEqual({ state: 'held', fence: 7, deadline: 1500 })
  })

  it('may be older than a request that left the place as it was', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.markWaiting(entry, { sentAt: 1100, aliveUntil: 50_300 })
    mailboxes.notifyGrant('abc', GRANT)
    expect(await next()).toMatchObject({ deadline: 1400 })
  })

  it('only triggers a poll if a later reply says that the entry is waiting again', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyGrant('abc', GRANT)
    mailboxes.markWaiting(entry, { sentAt: 1100, aliveUntil: 50_400 })
    expect(await next()).toMatchObject(POLL_HINT)
  })

  it('never starts a place a second time when it comes again', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyGrant('abc', GRANT)
    expect(await next()).toMatchObject({ state: 'held' })
    // It lost the lease, and stands in the line once more.
    const again = next()
    mailboxes.markWaiting(entry, { sentAt: 1500, aliveUntil: 50_800 })
    mailboxes.notifyGrant('abc', GRANT)
    expect(await again).toMatchObject(POLL_HINT)
  })
})

describe('news', () => {
  it('that came before anybody asked are kept, and told once', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyGrant('abc', GRANT)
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
    mailboxes.notifyGrant('abd', GRANT)
    const waiting = next()
    mailboxes.markReleased(entry)
    expect(await waiting).toMatchObject(POLL_HINT)
    mailboxes.notifyGrant('abc', GRANT)
    mailboxes.notify(entry)
    expect([mailboxes.trackedCount, mailboxes.pendingWaits]).toEqual([0, 0])
    mailboxes.track(entry)
    mailboxes.notify(entry, { state: 'held', fence: 9, deadline: 1 })
    expect(await next()).toMatchObject({ fence: 9 })
  })

  it('are kept for nobody whose first claim was refused', () => {
    const { mailboxes } = setUp()
    const other = { name: 'm', identity: 'abd' }
    mailboxes.track(other)
    mailboxes.markRejected(other)
    expect(mailboxes.trackedCount).toBe(1)
  })

  it('that a look found late are not told again', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyIfWaiting(entry, { state: 'held', fence: 7, deadline: 1 })
    expect(await next()).toMatchObject({ fence: 7 })
    let told = false
    void next().then(() => {
      told = true
    })
    mailboxes.notifyIfWaiting(entry, { state: 'held', fence: 7, deadline: 1 })
    await Promise.resolve()
    expect(told).toBe(false)
  })

  it('reach a call that has waited since before a claim was refused', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.markRejected(entry)
    expect(mailboxes.isWaiting(entry)).toBe(true)
    mailboxes.track(entry)
    mailboxes.markWaiting(entry, { sentAt: 1100, aliveUntil: 50_400 })
    mailboxes.notifyGrant('abc', { ...GRANT, aliveUntil: 50_400 })
    expect(await waiting).toMatchObject({ state: 'held', deadline: 1500 })
  })

  it('are over when the place has looked, but not a grant', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.wakeAll()
    mailboxes.beforePoll(entry)
    const waiting = next()
    mailboxes.notifyGrant('abc', GRANT)
    expect(await waiting).toMatchObject({ fence: 7 })
    mailboxes.track(entry)
    mailboxes.notify(entry, { state: 'held', fence: 8, deadline: 1 })
    mailboxes.beforePoll(entry)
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
    mailboxes.notifyGrant('abc', GRANT)
    const { signal } = new AbortController()
    expect(await mailboxes.wait(entry, signal)).toMatchObject({ fence: 7 })
    const last = mailboxes.wait(entry, signal)
    mailboxes.close()
    await expect(last).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED', lock: 'm' })
    await expect(mailboxes.wait(entry, signal)).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })

  it('that were lost make only the waiters of their lock look', async () => {
    const { controller, mailboxes, next } = setUp()
    const told: unknown[] = []
    const other = mailboxes.wait({ name: 'n', identity: 'def' }, controller.signal)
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
    mailboxes.wakeMoved(() => 'here')
    mailboxes.wakeMoved(() => 'there')
    expect(await waiting).toMatchObject(POLL_HINT)
  })

  it('is one of those that somebody else may have granted, until it is told anything', async () => {
    const { mailboxes, next } = setUp()
    const later = { name: 'm', identity: 'abd' }
    mailboxes.markWaitingInOrder(later)
    expect([...mailboxes.locksWithIdleWaiters()]).toEqual(['m'])
    mailboxes.wakeFirst('m')
    expect(await next()).toMatchObject(POLL_HINT)
    expect([mailboxes.isIdle(entry), mailboxes.isIdle(later)]).toEqual([false, true])
    mailboxes.markWaitingInOrder(entry)
    expect(mailboxes.isIdle(entry)).toBe(true)
    mailboxes.notify(entry, { state: 'held', fence: 7, deadline: 1 })
    mailboxes.reset()
    expect(await next()).toMatchObject(POLL_HINT)
    mailboxes.markSettled(later)
    mailboxes.markSettled(entry, { state: 'held', fence: 7, deadline: 1 })
    expect([...mailboxes.locksWithIdleWaiters()]).toEqual([])
  })
})

describe('places of a process', () => {
  const other = { name: 'n', identity: 'def' }
  const identities = (entries: readonly { identity: string }[]) =>
    entries.map((one) => one.identity)

  it('count as waiters from their first reply until their grant arrives', () => {
    const { mailboxes } = setUp()
    mailboxes.track(other)
    // Nobody expects anything for it.
    mailboxes.markWaiting({ name: 'm', identity: 'gone' }, { sentAt: 1000, aliveUntil: 50_300 })
    expect(identities(mailboxes.waiters())).toEqual(['abc'])
    expect(mailboxes.isWaiting(other)).toBe(false)
    mailboxes.notifyIfWaiting(other)
    mailboxes.notifyGrant('abc', GRANT)
    expect(identities(mailboxes.waiters())).toEqual([])
  })

  it('name each lock once that they wait for without news', () => {
    const { mailboxes } = setUp()
    expect([...mailboxes.locksWithIdleWaiters()]).toEqual(['m'])
    for (const each of [other, { name: 'm', identity: 'ghi' }]) {
      mailboxes.track(each)
      mailboxes.markWaiting(each, { sentAt: 1000, aliveUntil: 50_300 })
    }
    expect([...mailboxes.locksWithIdleWaiters()]).toEqual(['m', 'n'])
    mailboxes.wakeFirst('n')
    expect([...mailboxes.locksWithIdleWaiters()]).toEqual(['m'])
    expect([mailboxes.isIdle(other), mailboxes.isIdle(entry)]).toEqual([false, true])
    mailboxes.wakeFirst('m')
    expect(mailboxes.isIdle(entry)).toBe(false)
    expect([...mailboxes.locksWithIdleWaiters()]).toEqual(['m'])
    mailboxes.notifyIfWaiting({ name: 'm', identity: 'ghi' })
    expect([...mailboxes.locksWithIdleWaiters()]).toEqual([])
  })
})
