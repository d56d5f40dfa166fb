/**
 * Runs every call through every ending, and prints what the application saw. The clock is
 * simulated, so that two builds can be compared exactly. The argument says where to set
 * `abortOnRelease`: on the `instance`, on the `call`, or `nowhere`.
 */
import { randomBytes } from 'node:crypto'
import { EventEmitter, once } from 'node:events'
import { createHoldfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { SimulatedClock } from 'holdfast/testing'
import { CALLS, TICK_MS } from './calls.mjs'

const optionOn = (place) => (process.argv[2] === place ? { abortOnRelease: true } : {})

/** Without jitter, every run has the same order of events. */
const random = { identity: () => randomBytes(16).toString('hex'), fraction: () => 0.5 }

function fail() {
  throw new Error('declined')
}
const waitForBranch = (branch) => branch
const race = (branch, step) => Promise.race([branch, step])

/**
 * `body` is the rest of a callback that has started `branch`. Once the next holder has queued,
 * `disturb` runs, and then `step` resolves.
 */
const ENDINGS = {
  'a return': { body: (_, step) => step },
  'a throw': { body: (_, step) => step.then(fail) },
  'a failed Promise.all': { body: (branch, step) => Promise.all([branch, step.then(fail)]) },
  'a caught Promise.all': {
    body: (branch, step) => Promise.all([branch, step.then(fail)]).catch(() => 'caught'),
  },
  'a Promise.race': { body: race },
  'a Promise.race before the signal is used': { body: race, branch: writeOnlyLate },
  'a Promise.race during a graceful close': {
    body: race,
    disturb: ({ holdfast }) => holdfast.close({ finishMs: 5000 }),
  },
  'an expired lease': {
    body: waitForBranch,
    disturb({ engine }) {
      engine.renew = () => Promise.reject(new Error('unreachable'))
    },
  },
  maxHoldMs: { body: waitForBranch, options: { maxHoldMs: 2000 } },
  close: { body: waitForBranch, disturb: ({ holdfast }) => holdfast.close() },
}

/** Writes on each `turn`: once like a request that listens to the signal, and once after a check. */
async function keepWriting({ signal }, turns, writes) {
  const send = () => writes.push('listening')
  turns.on('turn', send).on('turn', () => signal.aborted || writes.push('checking'))
  signal.addEventListener('abort', () => turns.off('turn', send))
  await once(signal, 'abort')
  signal.throwIfAborted()
}

/** A lease creates its signal on first use, which may follow the release. */
function writeOnlyLate(context, turns, writes) {
  turns.on('turn', (isLate) => (isLate && context.signal.aborted) || writes.push('checking'))
  return new Promise(() => {})
}

function describeError({ name, code, reason, message }) {
  return code === undefined ? { message } : { name, code, reason }
}

async function runCell(call, { body, disturb, branch = keepWriting, options: ownOptions }) {
  const clock = new SimulatedClock(1000 * TICK_MS - 2000)
  const store = new MemoryStore({ clock, nowMicros: () => clock.now() * 1000 })
  const engine = memory({ clock, store })
  const rival = createHoldfast({ engine: memory({ clock, store }), clock, random })
  const turns = new EventEmitter()
  const writes = []
  const outcome = { result: 'pending', events: [], errors: [] }
  let context

  function work(received) {
    // `lead` campaigns again after a loss.
    if (context !== undefined) return 'second term'
    context = received
    const running = branch(context, turns, writes)
    // It rejects with the signal's reason, which the cell reports.
    running.catch(() => {})
    return body(
      running,
      once(turns, 'step').then(() => 'done'),
    )
  }
  function nextHolder() {
    if (writes.includes('next holder')) return
    writes.push('next holder')
    // Synchronously, so that an abort that is one microtask late shows as a write.
    turns.emit('turn', true)
  }
  async function advanceUntil(condition) {
    for (let steps = 0; !condition(); steps++) {
      if (steps > 200) throw new Error(`Timed out: ${JSON.stringify({ writes, outcome })}`)
      await clock.advance(500)
    }
  }

  const scene = {
    settings: { engine, clock, random, ttlMs: 3000, ...optionOn('instance') },
    options: { ...ownOptions, ...optionOn('call') },
    onError: (error) => outcome.errors.push(describeError(error)),
    work,
    rival,
  }
  const holdfast = await call.open(scene)
  for (const event of ['granted', 'lost', 'released', 'error']) {
    holdfast.on(event, ({ lease }) => outcome.events.push(`${event} ${lease?.name}`))
  }
  Promise.resolve(call.start({ ...scene, holdfast })).then(
    (value) => Object.assign(outcome, { result: { value } }),
    (error) => Object.assign(outcome, { result: { error: describeError(error) } }),
  )
  await advanceUntil(() => context !== undefined)
  const next = call.next({ ...scene, holdfast }, nextHolder).catch((error) => {
    // `close` rejects a call that waits for a handover, so another process is next.
    if (error.code !== 'HOLDFAST_CLOSED') throw new Error('The next call failed.', { cause: error })
    return call.next({ ...scene, holdfast: rival }, nextHolder)
  })
  await clock.advance(10)
  turns.emit('turn', false)
  const disturbed = disturb?.({ holdfast, engine })
  turns.emit('step')
  await advanceUntil(() => writes.includes('next holder') && outcome.result !== 'pending')
  await Promise.all([next, disturbed, clock.advance(10_000)])

  const signal = context.signal.aborted ? describeError(context.signal.reason) : 'not aborted'
  const jobs = (await rival.jobs()).flatMap(({ runs }) => runs.map((run) => run.outcome))
  await Promise.all([holdfast.close(), rival.close(), clock.advance(10_000)])
  return { writes, signal, outcome: { ...outcome, jobs } }
}

const warnings = new Set()
process.on('warning', ({ code }) => warnings.add(code))
const cells = []
for (const [call, definition] of Object.entries(CALLS)) {
  for (const [ending, steps] of Object.entries(ENDINGS)) {
    // A leader's error aborts its signal and starts another term, which lead.test.ts covers.
    if (call === 'lead' && ['a throw', 'a failed Promise.all'].includes(ending)) continue
    const seen = await runCell(definition, steps).catch((cause) => {
      throw new Error(`${call} failed after ${ending}`, { cause })
    })
    cells.push({ call, ending, ...seen })
  }
}
console.log(JSON.stringify({ cells, warnings: [...warnings] }))
