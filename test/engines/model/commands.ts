import * as fc from 'fast-check'
import { ALL, type Kind, type QueueEntry, type Shape } from '../../../src/core/contract/engine.ts'
import { acquire, type Delivery, inspect, release, renew } from './calls.ts'
import { recordWrites } from './records.ts'
import type { Actor, Reference } from './reference.ts'
import { PROCESSES, type System } from './system.ts'

type Command = fc.AsyncCommand<Reference, System>

type Durations = Pick<
  QueueEntry,
  'ttlMs' | 'waitTtlMs' | 'grantTtlMs' | 'minHoldMs' | 'lockDelayMs'
>

const LOCKS = 2
/** The ratio of a long TTL to a short one. No history has enough pauses to end a long one. */
const LONG = 2000
const COMMANDS_MAX = 60

const SHAPES: readonly Shape[] = [
  { kind: 'mutex', capacity: 1 },
  { kind: 'semaphore', capacity: 3 },
  { kind: 'read-write', capacity: ALL },
  { kind: 'election', capacity: 1 },
]

/** A shape that occasionally conflicts with a lock of another kind. */
const ODD: Shape = { kind: 'semaphore', capacity: 2 }

/** The capacities that a semaphore's callers use: mostly the same, as around a resize. */
const CAPACITIES = [3, 3, 3, 1, 2, 4]

/** Histories of calls on locks of these kinds. With `concurrent`, some calls share a tick. */
export function histories(
  kinds: readonly Kind[],
  shortMs: number,
  concurrent = false,
): fc.Arbitrary<Iterable<Command>> {
  const shapes = SHAPES.filter(({ kind }) => kinds.includes(kind))
  const delivery = fc.oneof(
    { weight: 7, arbitrary: fc.constant<Delivery>('once') },
    { weight: 3, arbitrary: fc.constant<Delivery>('twice') },
    // Rare, because it forces a reconnect.
    { weight: 1, arbitrary: fc.constant<Delivery>('lost') },
  )
  const actor = fc.nat(999)
  const force = fc.constantFrom(false, false, false, false, true)
  const often = { weight: 4, arbitrary: fc.constant(LONG * shortMs) }
  const ttl = fc.oneof(often, { weight: 3, arbitrary: fc.constant(shortMs) })
  // Mostly zero, because a lock that stays held for the rest of the history tests little.
  const extra = fc.oneof(
    { weight: 30, arbitrary: fc.constant(0) },
    { weight: 4, arbitrary: fc.constant(shortMs) },
    { weight: 1, arbitrary: fc.constant(LONG * shortMs) },
  )
  const arrival = (firstShape: number) =>
    fc
      .record({
        lock: fc.nat(LOCKS - 1),
        process: fc.nat(PROCESSES - 1),
        odd: fc.nat(9).map((number) => number === 0 && kinds.includes(ODD.kind)),
        capacity: fc.constantFrom(...CAPACITIES),
        share: fc.integer({ min: 1, max: 3 }),
        wait: fc.constantFrom(true, true, true, false),
        durations: fc.record<Durations>({
          ttlMs: ttl,
          waitTtlMs: ttl,
          grantTtlMs: ttl,
          minHoldMs: extra,
          lockDelayMs: extra,
        }),
        delivery,
      })
      .map(({ lock, odd, capacity, ...details }) => {
        const usual = odd ? ODD : (shapes[(firstShape + lock) % shapes.length] as Shape)
        const shape = usual.kind === 'semaphore' ? { ...usual, capacity } : usual
        return new Arrive({ lock, shape, ...details })
      })
  const together = (firstShape: number) => {
    const once = fc.constant<Delivery>('once')
    const call = fc.oneof(
      arrival(firstShape).map(({ details }) => new Arrive({ ...details, delivery: 'once' })),
      // Equal options share a template in a Redis batch, and take its fast paths.
      arrival(firstShape).map(({ details }) => {
        const ms = details.durations.ttlMs
        const durations = { ttlMs: ms, waitTtlMs: ms, grantTtlMs: ms, minHoldMs: 0, lockDelayMs: 0 }
        return new Arrive({ ...details, durations, delivery: 'once' })
      }),
      fc
        .record({ actor, wait: fc.boolean(), ticket: fc.boolean(), delivery: once })
        .map((details) => new Retry(details)),
      fc.record({ actor, delivery: once, force }).map((details) => new Release(details)),
    )
    const calls = fc.oneof(
      fc.array(call, { minLength: 3, maxLength: 4 }),
      fc.array(call, { minLength: 3, maxLength: 24, size: 'max' }),
    )
    return fc
      .tuple(fc.nat(PROCESSES - 1), calls)
      .map(([process, commands]) => new Together(process, commands))
  }
  return fc
    .nat(shapes.length - 1)
    .chain((firstShape) =>
      fc.commands(
        [
          arrival(firstShape),
          arrival(firstShape),
          ...(concurrent ? [together(firstShape)] : []),
          fc
            .record({ actor, wait: fc.boolean(), ticket: fc.boolean(), delivery })
            .map((details) => new Retry(details)),
          fc.record({ actor, delivery }).map((details) => new Renew(details)),
          fc
            .record({ process: fc.nat(PROCESSES - 1), delivery })
            .map((details) => new RenewAll(details)),
          fc.record({ actor, delivery, force }).map((details) => new Release(details)),
          recordWrites(ttl),
          actor.map((each) => new Notify(each)),
          fc.nat(LOCKS - 1).map((lock) => new Inspect(lock)),
          fc.boolean().map((inspects) => new Pause(shortMs, inspects)),
        ],
        { maxCommands: COMMANDS_MAX, size: 'max' },
      ),
    )
}

/** A new caller requests a lock. */
class Arrive implements Command {
  readonly details: {
    readonly lock: number
    readonly process: number
    readonly shape: Shape
    readonly share: number
    readonly wait: boolean
    readonly durations: Durations
    readonly delivery: Delivery
  }

  constructor(details: Arrive['details']) {
    this.details = details
  }

  check(): boolean {
    return true
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (system.inconclusive) return
    const { lock, process, shape, share, wait, durations, delivery } = this.details
    const whole = shape.kind === 'read-write' && share === 3
    const permits = shape.kind === 'read-write' ? 1 : Math.min(share, shape.capacity)
    const number = reference.actors.length
    const entry: QueueEntry = {
      name: String(lock),
      shape,
      permits: whole ? ALL : permits,
      identity: number.toString(16).padStart(32, '0'),
      about: `actor ${number}`,
      ...durations,
    }
    const actor: Actor = {
      number,
      process,
      lock,
      entry,
      tickets: undefined,
      pushed: undefined,
      left: false,
    }
    reference.actors.push(actor)
    await acquire(reference, system, actor, { wait, ticket: false, delivery })
  }

  toString(): string {
    const { lock, process, shape, share, wait, durations, delivery } = this.details
    const { ttlMs, waitTtlMs, grantTtlMs, minHoldMs, lockDelayMs } = durations
    const times = [ttlMs, waitTtlMs, grantTtlMs, minHoldMs, lockDelayMs].join('/')
    const verb = wait ? 'acquire' : 'try'
    const what = `${lock} ${shape.kind}(${shape.capacity}) share ${share}`
    return `p${process} ${verb} ${what}, ${times}, ${delivery}`
  }
}

/** An earlier caller retries its acquire. A released identity is never reused. */
class Retry implements Command {
  readonly details: {
    readonly actor: number
    readonly wait: boolean
    readonly ticket: boolean
    readonly delivery: Delivery
  }

  constructor(details: Retry['details']) {
    this.details = details
  }

  check({ actors }: Readonly<Reference>): boolean {
    return actors.some((actor) => !actor.left)
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (system.inconclusive) return
    const actor = pick(
      reference.actors.filter(({ left }) => !left),
      this.details.actor,
    )
    await acquire(reference, system, actor, this.details)
  }

  toString(): string {
    const { actor, wait, ticket, delivery } = this.details
    return `retry #${actor}${wait ? '' : ', try'}${ticket ? ' with ticket' : ''}, ${delivery}`
  }
}

class Renew implements Command {
  readonly actor: number
  readonly delivery: Delivery

  constructor(details: { actor: number; delivery: Delivery }) {
    this.actor = details.actor
    this.delivery = details.delivery
  }

  check({ actors }: Readonly<Reference>): boolean {
    return actors.length > 0
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (system.inconclusive) return
    await renew(reference, system, [pick(reference.actors, this.actor)], this.delivery)
  }

  toString(): string {
    return `renew #${this.actor}, ${this.delivery}`
  }
}

/** A process renews every entry that it ever requested, in one call. */
class RenewAll implements Command {
  readonly process: number
  readonly delivery: Delivery

  constructor(details: { process: number; delivery: Delivery }) {
    this.process = details.process
    this.delivery = details.delivery
  }

  check({ actors }: Readonly<Reference>): boolean {
    return actors.some(({ process }) => process === this.process)
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (system.inconclusive) return
    const all = reference.actors.filter(({ process }) => process === this.process)
    await renew(reference, system, all, this.delivery)
  }

  toString(): string {
    return `p${this.process} renew all, ${this.delivery}`
  }
}

class Release implements Command {
  readonly details: { readonly actor: number; readonly delivery: Delivery; readonly force: boolean }

  constructor(details: Release['details']) {
    this.details = details
  }

  check({ actors }: Readonly<Reference>): boolean {
    return actors.length > 0
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (system.inconclusive) return
    const actor = pick(reference.actors, this.details.actor)
    await release(reference, system, actor, this.details)
  }

  toString(): string {
    const { actor, delivery, force } = this.details
    return `release #${actor}${force ? ' by force' : ''}, ${delivery}`
  }
}

/**
 * One process makes several calls in one tick, which must have the results of calls made one after
 * the other. Each call reaches the reference before its first await.
 */
class Together implements Command {
  readonly process: number
  readonly commands: readonly (Arrive | Retry | Release)[]

  constructor(process: number, commands: Together['commands']) {
    this.process = process
    this.commands = commands
  }

  check(): boolean {
    return true
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (system.inconclusive) return
    const { process } = this
    // A conflict between kinds takes several requests, which later calls may overtake.
    const hasOneKind = (lock: number, { kind }: Shape) =>
      reference.actors.every((actor) => actor.lock !== lock || actor.entry.shape.kind === kind)
    // The core never has two claims of one identity in flight.
    const known = reference.actors.length
    const claimed = new Set<Actor>()
    const start = async (command: Arrive | Retry | Release): Promise<void> => {
      if (command instanceof Arrive) {
        if (!hasOneKind(command.details.lock, command.details.shape)) return
        return await new Arrive({ ...command.details, process }).run(reference, system)
      }
      const own = reference.actors.filter(
        (actor) =>
          actor.process === process && !actor.left && hasOneKind(actor.lock, actor.entry.shape),
      )
      if (own.length === 0) return
      const actor = pick(own, command.details.actor)
      if (command instanceof Release)
        return await release(reference, system, actor, command.details)
      if (actor.number >= known || claimed.has(actor)) return
      claimed.add(actor)
      await acquire(reference, system, actor, command.details)
    }
    await Promise.all(this.commands.map(start))
  }

  toString(): string {
    return `p${this.process} together [${this.commands.join('; ')}]`
  }
}

/** A waiter is notified of its grant without polling. */
class Notify implements Command {
  readonly actor: number

  constructor(actor: number) {
    this.actor = actor
  }

  check({ actors }: Readonly<Reference>): boolean {
    return actors.some(({ pushed }) => pushed !== undefined)
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (system.inconclusive || !system.pushes) return
    const granted = reference.actors.filter(({ pushed }) => pushed !== undefined)
    const actor = pick(granted, this.actor)
    const fence = actor.pushed ?? 0
    actor.pushed = undefined
    const notification = await system.nextStatus(actor)
    // An engine that lost its connection in the meantime may prompt a poll instead.
    if (notification.state === 'waiting' && notification.lookMs === 0)
      await renew(reference, system, [actor], 'once')
    else system.compare(actor, { state: 'held', fence, ttlMs: 0 }, notification)
  }

  toString(): string {
    return `notify #${this.actor}`
  }
}

class Inspect implements Command {
  readonly lock: number

  constructor(lock: number) {
    this.lock = lock
  }

  check(): boolean {
    return true
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (!system.inconclusive) await inspect(reference, system, this.lock)
  }

  toString(): string {
    return `inspect ${this.lock}`
  }
}

/** Advances time past every short TTL and its lock delay, but past no long TTL. */
class Pause implements Command {
  readonly shortMs: number
  /** Whether to inspect immediately. Otherwise the next call discovers what has expired. */
  readonly inspects: boolean

  constructor(shortMs: number, inspects: boolean) {
    this.shortMs = shortMs
    this.inspects = inspects
  }

  check(): boolean {
    return true
  }

  async run(reference: Reference, system: System): Promise<void> {
    if (system.inconclusive) return
    reference.advance(3 * this.shortMs)
    await system.pause(3 * this.shortMs)
    for (let lock = 0; this.inspects && lock < LOCKS; lock++) await inspect(reference, system, lock)
  }

  toString(): string {
    return this.inspects ? 'pause, inspect' : 'pause'
  }
}

function pick<T>(from: readonly T[], number: number): T {
  return from[number % from.length] as T
}
