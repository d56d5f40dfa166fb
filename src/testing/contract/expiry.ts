import { strict as assert } from 'node:assert'
import {
  asAbsent,
  asHeld,
  asWaiting,
  attempt,
  type Form,
  freshName,
  holders,
  LONG_MS,
  look,
  place,
  placesOf,
  poll,
  processes,
  queue,
  SHORT_MS,
  type Suite,
  THREE,
  take,
  untilHeld,
  untilTaken,
} from './world.ts'

/** Servers count whole milliseconds: what a moment may be off by. */
const ROUNDING_MS = 2

/** A lease ends when its time is over, not earlier and not never. */
export function expiry(suite: Suite, form: Form): void {
  leases(suite, form)
  shortHolds(suite, form)
  delays(suite, form)
}

function leases({ describe, property }: Suite, form: Form): void {
  const needs = { kinds: [form.shape.kind] } as const
  describe(`expiry: ${form.title}`, () => {
    property(
      'ends a lease that nobody renews, no earlier than its deadline',
      needs,
      async (world, { shortMs, openWindow }) => {
        const [a, b] = await processes(world, 2)
        const make = placesOf(form)
        const holder = make({ ttlMs: shortMs })
        const inTime = openWindow(shortMs)
        const { deadline } = await inTime(() => take(a!, holder))
        await untilTaken(world, b!, make())
        assert.ok(world.clock.now() >= deadline - ROUNDING_MS)
        asAbsent(await look(a!, holder))
        assert.equal(await a!.release(holder), false)
        asAbsent(await attempt(a!, make()))
      },
    )

    property('keeps a lease that is renewed', needs, async (world, { shortMs, openWindow }) => {
      const [a, b] = await processes(world, 2)
      const make = placesOf(form)
      const holder = make({ ttlMs: shortMs })
      let inTime = openWindow(shortMs)
      const first = await inTime(() => take(a!, holder))
      const endMs = world.clock.now() + 2 * shortMs
      let last = first.deadline
      await poll(world, async () => {
        const [sentAt, next] = [world.clock.now(), openWindow(shortMs)]
        const renewed = await inTime(async () => asHeld(await look(a!, holder)))
        inTime = next
        assert.ok(renewed.deadline >= last - ROUNDING_MS)
        last = renewed.deadline
        return sentAt >= endMs
      })
      assert.ok(last > first.deadline + shortMs)
      await inTime(async () => asAbsent(await attempt(b!, make())))
    })

    property(
      'is not cut short by a renewal that asks for less',
      needs,
      async (world, { shortMs, openWindow }) => {
        const [a, b] = await processes(world, 2)
        const make = placesOf(form)
        const holder = make()
        await take(a!, holder)
        const inTime = openWindow(shortMs / 3)
        await inTime(async () => {
          asHeld(await look(a!, { ...holder, ttlMs: shortMs / 3 }))
        })
        await world.advance(shortMs)
        asHeld(await look(a!, holder))
        asAbsent(await attempt(b!, make()))
      },
    )

    property('is not renewed once it is over', needs, async (world, { shortMs, openWindow }) => {
      const [a] = await processes(world, 1)
      const holder = placesOf(form)({ ttlMs: shortMs })
      const inTime = openWindow(shortMs)
      await inTime(() => take(a!, holder))
      // From the answer on: on a busy machine the lease began long after it was asked for.
      await world.advance(shortMs * 1.2)
      asAbsent(await look(a!, holder))
      assert.equal(await a!.inspect(holder.name), null)
    })
  })
}

function shortHolds({ describe, property }: Suite, form: Form): void {
  const needs = { kinds: [form.shape.kind] } as const
  describe(`expiry: ${form.title}: minHoldMs`, () => {
    property(
      'keeps a released lock taken, by nobody',
      needs,
      async (world, { shortMs, openWindow }) => {
        const [a, b] = await processes(world, 2)
        const make = placesOf(form)
        const minHoldMs = 2 * shortMs
        const [holder, waiter] = [make({ minHoldMs }), make()]
        const sentAt = world.clock.now()
        const inTime = openWindow(minHoldMs)
        const { fence } = await take(a!, holder)
        assert.equal(await a!.release(holder), true)
        await inTime(async () => {
          asAbsent(await attempt(b!, make()))
        })
        asAbsent(await look(a!, holder))
        assert.equal(await a!.release(holder), false)
        assert.deepEqual(await holders(a!, holder.name), [])
        await inTime(() => queue(b!, waiter))
        const next = await untilHeld(world, b!, waiter)
        assert.ok(world.clock.now() >= sentAt + minHoldMs - ROUNDING_MS)
        assert.ok(next.fence > fence)
      },
    )

    const tells = { ...needs, push: true } as const
    property(
      'lets the first waiter look again by its end',
      tells,
      async (world, { shortMs, openWindow }) => {
        const [a, b] = await processes(world, 2)
        const make = placesOf(form)
        const [holder, waiter] = [make({ minHoldMs: 3 * shortMs }), make()]
        const inTime = openWindow(holder.minHoldMs)
        await take(a!, holder)
        const { lookMs } = await queue(b!, waiter)
        // A waiter that looks that soon anyway need not be told.
        if (lookMs <= 3 * shortMs) return
        const news = b!.wait(waiter, new AbortController().signal)
        await a!.release(holder)
        await inTime(async () => {
          assert.equal(asWaiting(await news).lookMs, 0)
          const again = asWaiting(await look(b!, waiter))
          assert.ok(again.lookMs <= 3 * shortMs + ROUNDING_MS)
        })
      },
    )

    property('outlives a lease that ends', needs, async (world, { shortMs, openWindow }) => {
      const [a, b] = await processes(world, 2)
      const make = placesOf(form)
      const sentAt = world.clock.now()
      const inTime = openWindow(shortMs / 3)
      await inTime(() => take(a!, make({ ttlMs: shortMs / 3, minHoldMs: shortMs })))
      await untilTaken(world, b!, make())
      assert.ok(world.clock.now() >= sentAt + shortMs - ROUNDING_MS)
    })

    property('changes nothing once it is over', needs, async (world) => {
      const [a, b] = await processes(world, 2)
      const make = placesOf(form)
      const holder = make({ minHoldMs: SHORT_MS / 3 })
      await take(a!, holder)
      await world.advance(SHORT_MS / 2)
      assert.equal(await a!.release(holder), true)
      asHeld(await attempt(b!, make()))
    })

    property('does not hold back a waiter that leaves', needs, async (world) => {
      const [a, b] = await processes(world, 2)
      const make = placesOf(form)
      const [holder, waiter] = [make(), make({ minHoldMs: LONG_MS })]
      await take(a!, holder)
      await queue(b!, waiter)
      assert.equal(await b!.release(waiter), true)
      await a!.release(holder)
      asHeld(await attempt(b!, make()))
    })
  })
}

function delays({ describe, property }: Suite, form: Form): void {
  const needs = { kinds: [form.shape.kind] } as const
  describe(`expiry: ${form.title}: lockDelayMs`, () => {
    property(
      'keeps others out for a while after a holder vanished',
      needs,
      async (world, { shortMs, openWindow }) => {
        const [a, b] = await processes(world, 2)
        const make = placesOf(form)
        const [ttlMs, lockDelayMs] = [shortMs, 2 * shortMs]
        const [holder, waiter] = [make({ ttlMs, lockDelayMs }), make()]
        const sentAt = world.clock.now()
        const beforeDelayEnds = openWindow(ttlMs + lockDelayMs)
        const inTime = openWindow(ttlMs)
        const { deadline } = await inTime(() => take(a!, holder))
        assert.ok(deadline <= world.clock.now() + ttlMs)
        await beforeDelayEnds(() => queue(b!, waiter))
        await untilHeld(world, b!, waiter)
        assert.ok(world.clock.now() >= sentAt + ttlMs + lockDelayMs - ROUNDING_MS)
      },
    )

    property('does not bring the holder back', needs, async (world, { shortMs, openWindow }) => {
      const [a, b] = await processes(world, 2)
      const make = placesOf(form)
      const holder = make({ ttlMs: shortMs / 2, lockDelayMs: LONG_MS })
      const inTime = openWindow(holder.ttlMs)
      await inTime(() => take(a!, holder))
      await world.advance(shortMs)
      asAbsent(await look(a!, holder))
      assert.equal(await a!.release(holder), false)
      asAbsent(await attempt(a!, holder))
      asAbsent(await attempt(b!, make()))
    })

    property('does not delay after a release', needs, async (world) => {
      const [a, b] = await processes(world, 2)
      const make = placesOf(form)
      const holder = make({ lockDelayMs: LONG_MS })
      await take(a!, holder)
      assert.equal(await a!.release(holder), true)
      asHeld(await attempt(b!, make()))
    })
  })
}

/** Each place has its own life. */
export function ownLives({ describe, property }: Suite): void {
  const needs = { kinds: ['semaphore'] } as const
  describe('expiry: semaphore', () => {
    property('ends one lease and leaves the others', needs, async (world) => {
      const [a, b] = await processes(world, 2)
      const name = freshName()
      const long = place(name, { shape: THREE })
      const short = place(name, { shape: THREE, permits: 2, ttlMs: SHORT_MS })
      await take(a!, long)
      await take(b!, short)
      const next = place(name, { shape: THREE, permits: 2 })
      await untilTaken(world, b!, next)
      asHeld(await look(a!, long))
      asAbsent(await look(b!, short))
      asHeld(await look(b!, next))
    })

    property(
      'does not prolong one lease by renewing another',
      needs,
      async (world, { shortMs, openWindow }) => {
        const [a, b] = await processes(world, 2)
        const name = freshName()
        const [silent, renewed] = [1, 1].map(() =>
          place(name, { shape: THREE, permits: 1, ttlMs: shortMs }),
        )
        let inTime = openWindow(shortMs)
        await take(a!, silent!)
        await take(b!, renewed!)
        const next = place(name, { shape: THREE, permits: 2 })
        await inTime(() => queue(b!, next))
        await poll(world, async () => {
          const afterRenewal = openWindow(shortMs)
          await inTime(async () => asHeld(await look(b!, renewed!)))
          inTime = afterRenewal
          return (await look(b!, next)).state === 'held'
        })
        asAbsent(await look(a!, silent!))
      },
    )

    property(
      'serves with the line who does not wait, once a lease is over',
      needs,
      async (world, { shortMs, openWindow }) => {
        const [a, b] = await processes(world, 2)
        const name = freshName()
        const one = () => place(name, { shape: THREE, permits: 1 })
        const inTime = openWindow(4 * shortMs)
        await take(a!, place(name, { shape: THREE, permits: 3, ttlMs: 4 * shortMs }))
        const waiter = one()
        await inTime(() => queue(b!, waiter))
        // No look before: it would serve the line.
        await world.advance(5 * shortMs)
        asHeld(await attempt(a!, one()))
        asHeld(await look(b!, waiter))
      },
    )

    property('keeps permits of a short hold and of a vanished holder', needs, async (world) => {
      const [a] = await processes(world, 1)
      const name = freshName()
      const share = (details: object) => place(name, { shape: THREE, ...details })
      const left = share({ minHoldMs: LONG_MS })
      await take(a!, left)
      await take(a!, share({ ttlMs: SHORT_MS / 3, lockDelayMs: LONG_MS }))
      await a!.release(left)
      await world.advance(SHORT_MS / 2)
      asAbsent(await attempt(a!, share({ permits: 2 })))
      asHeld(await attempt(a!, share({ permits: 1 })))
      asWaiting(await queue(a!, share({ permits: 1 })))
    })
  })
}
