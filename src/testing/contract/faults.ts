import { strict as assert } from 'node:assert'
import { sleep } from '../../core/contract/clock.ts'
import type { Engine, EntryStatus, Held, QueueEntry, Unknown } from '../../core/contract/engine.ts'
import { HoldfastError } from '../../core/contract/errors.ts'
import { DEFAULT_LEASE } from '../../core/options/options.ts'
import { acquire, freshName, openEngines, queueEntry, request, tryAcquire } from './steps.ts'
import type { ContractEnvironment, FaultHook, Suite } from './suite.ts'

/** The one-way latency of a distant client. */
const LATENCY_MS = 20

const POLL_MS = 50

/** How long the old primary has for a grant. One that needs its replicas may never reply. */
const ISOLATION_MS = 1000

/** The longest recovery pause of the built-in engines, and time to spare. */
const MAX_PAUSE_MS = 90_000

/** Properties that need an environment which can disturb its network or servers. */
export function faults(suite: Suite): void {
  suite.describe('under faults', () => {
    frozenBystander(suite)
    distantClient(suite)
    isolatedPrimary(suite)
  })
}

function frozenBystander({ property }: Suite): void {
  const title = 'a holder keeps its lease wherever another client freezes'
  property(title, { fault: 'freezingEngine' }, (env) =>
    whileTimePasses(env, async () => {
      const engine = await env.engine()
      for (let packets = 0; ; packets++) {
        const holder = defaultEntry(engine, freshName())
        await acquire(engine, holder)
        const bystander = await hook(env, 'freezingEngine')(packets)
        try {
          const calls = useEveryCall(bystander.engine, holder.name)
          const first = Promise.race([bystander.frozen.then(() => 'frozen'), calls])
          if ((await first) !== 'frozen') {
            assert.ok(packets > 0, 'the engine of freezingEngine(0) did not freeze')
            return
          }
          await renewInTime(env, engine, holder, `a client froze after ${packets} packets`)
        } finally {
          await bystander.disconnect()
        }
      }
    }),
  )
}

/** Waits for the named lock and holds another, in case the store has state that locks share. */
async function useEveryCall(engine: Engine, name: string): Promise<void> {
  const [waiter, holder] = [defaultEntry(engine, name), defaultEntry(engine, freshName())]
  await request(engine, waiter)
  await request(engine, holder)
  await engine.renew([waiter, holder])
  await engine.records?.write(holder, { kind: 'result', value: '1', keepMs: 1000, sequence: 1 })
  await engine.inspect(name)
  await engine.release(waiter)
  await engine.release(holder)
}

function distantClient({ property }: Suite): void {
  const needs = { fault: 'distantEngine' } as const

  property('a distant holder keeps its lease beside busy callers', needs, (env) =>
    whileTimePasses(env, async () => {
      const engine = await hook(env, 'distantEngine')(LATENCY_MS)
      const nearby = await openEngines(env, 3)
      const holder = defaultEntry(engine, freshName())
      await acquire(engine, holder)
      await besideBusyCallers(env, nearby, holder.name, async () => {
        for (let round = 0; round < 5; round++) {
          await renewInTime(env, engine, holder, 'nearby callers were busy')
        }
      })
    }),
  )

  property('a distant waiter gets its turn beside busy callers', { ...needs, fifo: true }, (env) =>
    whileTimePasses(env, async () => {
      const engine = await hook(env, 'distantEngine')(LATENCY_MS)
      const name = freshName()
      await besideBusyCallers(env, await openEngines(env, 3), name, async () => {
        for (let turn = 0; turn < 3; turn++) {
          const waiter = defaultEntry(engine, name)
          const failure = 'a distant waiter got no turn'
          await pollUntilHeld(env, waiter.ttlMs, failure, () => request(engine, waiter))
          await engine.release(waiter)
        }
      })
    }),
  )
}

/** Runs `steps` while the engines keep joining and leaving the lock's queue. */
async function besideBusyCallers(
  env: ContractEnvironment,
  engines: readonly Engine[],
  name: string,
  steps: () => Promise<void>,
): Promise<void> {
  let isDone = false
  const round = async (engine: Engine): Promise<void> => {
    const entry = defaultEntry(engine, name)
    await request(engine, entry)
    await engine.release(entry)
  }
  // Connects first, so that the callers are busy from the first step.
  await Promise.all(engines.map(round))
  const loops = engines.map(async (engine) => {
    while (!isDone) {
      await round(engine)
      await sleep(env.clock, 1)
    }
  })
  try {
    await Promise.race([steps(), ...loops])
  } finally {
    isDone = true
    await Promise.allSettled(loops)
  }
}

/** A lease, which its holder trusts from `receivedAt` until `deadline`. */
interface Grant extends Held {
  readonly name: string
  readonly sentAt: number
  readonly receivedAt: number
}

function isolatedPrimary({ property }: Suite): void {
  const title = 'a failover loses no grant of an isolated primary'
  property(title, { fault: 'isolatePrimary' }, (env, { shortMs, openWindow }) =>
    whileTimePasses(env, async () => {
      const { clock } = env
      const ttlMs = 20 * shortMs
      const entryOf = (name: string): QueueEntry => queueEntry(name, { ttlMs, grantTtlMs: ttlMs })
      const [oldGrants, newGrants]: [Grant[], Grant[]] = [[], []]
      const record = async (grants: Grant[], name: string, call: Call): ReturnType<Call> => {
        const sentAt = clock.now()
        const status = await call()
        if (status?.state === 'held') {
          grants.push({ ...status, name, sentAt, receivedAt: clock.now() })
        }
        return status
      }

      const old = await env.engine()
      await old.inspect(freshName())
      const [before, during] = [entryOf(freshName()), entryOf(freshName())]
      const whileValid = openWindow(ttlMs)
      await record(oldGrants, before.name, () => acquire(old, before))
      const failOver = await hook(env, 'isolatePrimary')()
      // These may succeed, fail or stay pending. Only a grant must be honored.
      const attempts = Promise.allSettled([
        record(oldGrants, during.name, () => tryAcquire(old, during)),
        record(oldGrants, before.name, async () => (await old.renew([before]))[0]),
      ])
      await within(env, ISOLATION_MS, attempts)
      await failOver()

      const engine = await env.engine()
      let firstReplyAt = Number.POSITIVE_INFINITY
      const acquireAgain = async ({ name }: QueueEntry): Promise<void> => {
        const rival = entryOf(name)
        await pollUntilHeld(
          env,
          ttlMs + MAX_PAUSE_MS,
          'the new primary granted nothing',
          async () => {
            const status = await record(newGrants, name, () => tryAcquire(engine, rival))
            firstReplyAt = Math.min(firstReplyAt, clock.now())
            return status
          },
        )
      }
      await Promise.all([before, during].map(acquireAgain))

      for (const second of newGrants) {
        for (const first of oldGrants.filter(({ name }) => name === second.name)) {
          assertHonored(first, second, engine.guarantees.fence)
        }
      }
      // Otherwise the leases expired during the failover, and any engine would pass.
      await whileValid(() => assert.ok(firstReplyAt < (oldGrants[0] as Grant).deadline))
    }),
  )
}

function assertHonored(first: Grant, second: Grant, hasFence: boolean): void {
  const overlapMs =
    Math.min(first.deadline, second.deadline) - Math.max(first.receivedAt, second.receivedAt)
  assert.ok(overlapMs <= 0, `two leases were valid at once for ${Math.ceil(overlapMs)} ms`)
  if (hasFence && first.receivedAt <= second.sentAt) {
    assert.ok(second.fence > first.fence, `fencing token ${second.fence} followed ${first.fence}`)
  }
}

/** An entry with the TTL that users of the engine get by default. */
function defaultEntry(engine: Engine, name: string): QueueEntry {
  const ttlMs = engine.defaultTtlMs ?? DEFAULT_LEASE.ttlMs
  return queueEntry(name, { ttlMs, waitTtlMs: ttlMs, grantTtlMs: ttlMs })
}

/** Core renews after a third of the TTL, which leaves two thirds for the reply and any retries. */
async function renewInTime(
  env: ContractEnvironment,
  engine: Engine,
  holder: QueueEntry,
  circumstance: string,
): Promise<void> {
  const failure = `the holder could not renew its lease when ${circumstance}`
  await pollUntilHeld(env, (holder.ttlMs * 2) / 3, failure, async () => {
    const [status] = await engine.renew([holder])
    assert.notEqual(status?.state, 'absent', failure)
    return status
  })
}

type Call = () => Promise<EntryStatus | Unknown | undefined>

/** Repeats a call, even after an error of the engine, and fails if it takes over `limitMs`. */
async function pollUntilHeld(
  env: ContractEnvironment,
  limitMs: number,
  failure: string,
  call: Call,
): Promise<void> {
  const endAt = env.clock.now() + limitMs
  let lastError = ''
  while (env.clock.now() < endAt) {
    try {
      const status = await within(env, endAt - env.clock.now(), call())
      if (status?.state === 'held') return
      if (status?.state === 'unknown') throw status.error
    } catch (error) {
      if (!(error instanceof HoldfastError)) throw error
      lastError = ` The last error was: ${error.message}`
    }
    await sleep(env.clock, POLL_MS)
  }
  assert.fail(`Within ${Math.round(limitMs)} ms, ${failure}.${lastError}`)
}

/** Resolves to `undefined` if the promise is still pending after `ms`. */
async function within<T>(
  { clock }: ContractEnvironment,
  ms: number,
  promise: Promise<T>,
): Promise<T | undefined> {
  const timer = new AbortController()
  try {
    return await Promise.race([promise, sleep(clock, ms, timer.signal).then(() => undefined)])
  } finally {
    timer.abort()
  }
}

/** Advances a simulated clock while `steps` run. Unlike `env.settle`, it has no time limit. */
async function whileTimePasses(
  env: ContractEnvironment,
  steps: () => Promise<void>,
): Promise<void> {
  let isSettled = false
  const running = steps().finally(() => {
    isSettled = true
  })
  running.catch(() => undefined)
  while (!isSettled) await env.advance(POLL_MS)
  await running
}

/** A hook that was declared but is missing fails the test, so that it cannot be skipped unseen. */
function hook<Name extends FaultHook>(
  env: ContractEnvironment,
  name: Name,
): NonNullable<ContractEnvironment[Name]> {
  const method = env[name]
  assert.ok(method !== undefined, `faults lists ${name}, but the environment has no such method`)
  return method.bind(env) as NonNullable<ContractEnvironment[Name]>
}
