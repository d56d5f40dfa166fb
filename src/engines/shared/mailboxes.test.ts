import { describe, expect, it } from 'vitest'
import { Mailboxes } from './mailboxes.ts'

const entry = { name: 'm', identity: 'abc' }
const POLL_HINT = { state: 'waiting', lookMs: 0 }
const GRANT = { fence: 7, ttlMs: 400, aliveUntil: 50_300 }

/** The last request for `abc` was sent at 1000, and keeps its entry alive until 50300. */
function setUp() {
  const counts: number[] = []
  const mailboxes = new Mailboxes((waits) => counts.push(waits))
  mailboxes.track(entry)
  mailboxes.markWaiting(entry, { sentAt: 1000, aliveUntil: 50_300 }, 'here')
  const controller = new AbortController()
  const next = (identity = 'abc') => mailboxes.wait({ name: 'm', identity }, controller.signal)
  return { mailboxes, controller, counts, next }
}

describe('a grant notification', () => {
  it('computes its deadline from when the last request was sent', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.notifyGrant('abc', GRANT)
    expect(await waiting).toEqual({ state: 'held', fence: 7, deadline: 1400 })
  })

  it('only triggers a poll if it belongs to a different request', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.notifyGrant('abc', { ...GRANT, aliveUntil: 50_299 })
    expect(await waiting).toMatchObject(POLL_HINT)
  })

  it('can arrive before the reply to the request that it belongs to', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyGrant('abc', { ...GRANT, aliveUntil: 50_400 })
    mailboxes.markWaiting(entry, { sentAt: 1100, aliveUntil: 50_400 })
    expect(await next()).toEqual({ state: 'held', fence: 7, deadline: 1500 })
  })

  it('keeps the earlier send time if a later request left the entry unchanged', async () => {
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

  it('does not grant again if it is delivered twice', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyGrant('abc', GRANT)
    expect(await next()).toMatchObject({ state: 'held' })
    // The entry lost its lease, and is queued again.
    const again = next()
    mailboxes.markWaiting(entry, { sentAt: 1500, aliveUntil: 50_800 })
    mailboxes.notifyGrant('abc', GRANT)
    expect(await again).toMatchObject(POLL_HINT)
  })
})

describe('notifications', () => {
  it('that arrive before wait() are buffered, and delivered once', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyGrant('abc', GRANT)
    // A later poll hint does not overwrite the grant.
    mailboxes.notify(entry)
    expect(await next()).toMatchObject({ state: 'held', fence: 7 })
    let notified = false
    void next().then(() => {
      notified = true
    })
    await Promise.resolve()
    expect(notified).toBe(false)
  })

  it('for unknown or released entries are dropped', async () => {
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

  it('are not tracked for an entry whose first acquire was rejected', () => {
    const { mailboxes } = setUp()
    const other = { name: 'm', identity: 'abd' }
    mailboxes.track(other)
    mailboxes.markRejected(other)
    expect(mailboxes.trackedCount).toBe(1)
  })

  it('from a late poll are not delivered a second time', async () => {
    const { mailboxes, next } = setUp()
    mailboxes.notifyIfWaiting(entry, { state: 'held', fence: 7, deadline: 1 })
    expect(await next()).toMatchObject({ fence: 7 })
    let notified = false
    void next().then(() => {
      notified = true
    })
    mailboxes.notifyIfWaiting(entry, { state: 'held', fence: 7, deadline: 1 })
    await Promise.resolve()
    expect(notified).toBe(false)
  })

  it('reach a wait() that started before an acquire was rejected', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    mailboxes.markRejected(entry)
    expect(mailboxes.isWaiting(entry)).toBe(true)
    mailboxes.track(entry)
    mailboxes.markWaiting(entry, { sentAt: 1100, aliveUntil: 50_400 })
    mailboxes.notifyGrant('abc', { ...GRANT, aliveUntil: 50_400 })
    expect(await waiting).toMatchObject({ state: 'held', deadline: 1500 })
  })

  it('are cleared by a poll, unless they are grants', async () => {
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

  it('that may have been missed make every waiter poll', async () => {
    const { mailboxes, next } = setUp()
    const all = [next(), next('abd')]
    mailboxes.wakeAll()
    expect(await Promise.all(all)).toMatchObject([POLL_HINT, POLL_HINT])
  })

  it('are awaited until the signal aborts or the mailboxes close', async () => {
    const { controller, counts, mailboxes, next } = setUp()
    const both = [next(), next()]
    controller.abort('enough')
    for (const waiting of both) await expect(waiting).rejects.toBe('enough')
    await expect(next()).rejects.toBe('enough')
    expect(counts).toEqual([1, 2, 1, 0])
    // An aborted call does not consume a later notification.
    mailboxes.notifyGrant('abc', GRANT)
    const { signal } = new AbortController()
    expect(await mailboxes.wait(entry, signal)).toMatchObject({ fence: 7 })
    const last = mailboxes.wait(entry, signal)
    mailboxes.close()
    await expect(last).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED', lock: 'm' })
    await expect(mailboxes.wait(entry, signal)).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })

  it('that were lost for one lock make only its waiters poll', async () => {
    const { controller, mailboxes, next } = setUp()
    const notified: unknown[] = []
    const other = mailboxes.wait({ name: 'n', identity: 'def' }, controller.signal)
    const waiting = other.then((each) => notified.push(each))
    const first = next()
    mailboxes.wakeLock('m')
    mailboxes.wakeLock('m')
    expect(await first).toMatchObject(POLL_HINT)
    expect(notified).toEqual([])
    mailboxes.wakeLock('n')
    await waiting
    expect(notified).toMatchObject([POLL_HINT])
  })
})

describe('a waiting entry', () => {
  it('polls if its lock has moved to another channel', async () => {
    const { mailboxes, next } = setUp()
    const waiting = next()
    expect(mailboxes.channelOf(entry)).toBe('here')
    mailboxes.wakeMoved(() => 'here')
    mailboxes.wakeMoved(() => 'there')
    expect(await waiting).toMatchObject(POLL_HINT)
  })

  it('counts as idle until it is notified or settled', async () => {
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

describe('the entries of a process', () => {
  const other = { name: 'n', identity: 'def' }
  const identities = (entries: readonly { identity: string }[]) =>
    entries.map((one) => one.identity)

  it('count as waiters from their first reply until their grant arrives', () => {
    const { mailboxes } = setUp()
    mailboxes.track(other)
    // This entry is not tracked.
    mailboxes.markWaiting({ name: 'm', identity: 'gone' }, { sentAt: 1000, aliveUntil: 50_300 })
    expect(identities(mailboxes.waiters())).toEqual(['abc'])
    expect(mailboxes.isWaiting(other)).toBe(false)
    mailboxes.notifyIfWaiting(other)
    mailboxes.notifyGrant('abc', GRANT)
    expect(identities(mailboxes.waiters())).toEqual([])
  })

  it('list each lock with idle waiters once', () => {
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
