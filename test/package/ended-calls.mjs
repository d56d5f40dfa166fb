// Runs chains of calls in which each callback starts the next call, and prints how many of their
// leases and captured values are still reachable. Needs --expose-gc and the URL of an engine.
import { AsyncResource } from 'node:async_hooks'
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { Redlock } from 'holdfast/redlock'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { webLocks } from 'holdfast/web-locks'
import { Redis } from 'ioredis'

const LENGTH = 5
const url = process.argv[2]
const holdfast = await connect(url)
const locks = webLocks(holdfast)
const redlock = url.startsWith('redis:') && new Redlock([new Redis(url)])
const { signal } = new AbortController()
const ignore = () => {}

/** Stops a schedule after its first run. */
async function firstRun(start, work) {
  let job
  await new Promise((resolve) => {
    job = start((context) => work(context).finally(resolve))
  })
  await job.stop()
}

const calls = {
  run: (name, work) => holdfast.mutex(name).run(work),
  options: (name, work) =>
    holdfast.mutex(name).run(work, { signal, timeoutMs: 600_000, onWaiter: () => work }),
  reentrant: (name, work) =>
    holdfast.mutex(name).run(() => holdfast.mutex(name).run(work, { reentrant: true })),
  handover: (name, work) => holdfast.mutex(name, { handover: true }).run(work),
  tryRun: (name, work) => holdfast.mutex(name).tryRun(work),
  semaphore: (name, work) => holdfast.semaphore(name, { capacity: 2 }).run(work),
  read: (name, work) => holdfast.readWriteLock(name).read.run(work),
  write: (name, work) => holdfast.readWriteLock(name).write.run(work),
  all: (name, work) => holdfast.all([name, `${name}2`]).run(({ leases }) => work(leases[0])),
  once: (name, work) => holdfast.once(name, work),
  getOrCreate: (name, create) => holdfast.mutex(name).getOrCreate({ get: ignore, create }),
  lead: (name, work) => holdfast.election(name).lead(work),
  runTick: (name, work) => runTick(holdfast, name, { everyMs: 1000 }, work),
  schedule: (name, work) =>
    firstRun((job) => schedule(holdfast, name, { everyMs: 1000, onError: ignore }, job), work),
  scheduleEach: (name, work) => {
    const options = { list: () => [{ id: 1, everyMs: 1000 }], onError: ignore }
    return firstRun((job) => scheduleEach(holdfast, name, options, job), work)
  },
  webLocks: (name, work) => locks.request(name, work),
  ...(redlock && { redlock: (name, work) => redlock.using([name], 60_000, work) }),
}

const successors = {
  'sets a timer': (next) => void setTimeout(() => next(), 1),
  'calls at once': (next) => next(),
  throws: (next) => {
    setTimeout(() => next(), 1)
    throw new Error('expected')
  },
}

/** Keeps the async context of every callback, as a timer or socket that it opened would. */
const contexts = []
const references = []

function link(label, call, startNext) {
  const message = { isHandled: false }
  return call(randomUUID(), async (argument) => {
    if (message.isHandled) return
    message.isHandled = true
    contexts.push(new AsyncResource('callback'))
    references.push([`${label}: lease`, new WeakRef(argument.lease ?? argument)])
    references.push([`${label}: message`, new WeakRef(message)])
    startNext()
  })
}

function chain(label, call, successor) {
  return new Promise((resolve, reject) => {
    let [started, ended] = [0, 0]
    const next = () => {
      if (started++ === LENGTH) return
      void link(label, call, () => successor(next))
        .catch(
          (error) => error.message === 'expected' || reject(new Error(label, { cause: error })),
        )
        .then(() => ++ended === LENGTH && resolve())
    }
    next()
  })
}

await Promise.all(
  Object.entries(calls).flatMap(([name, call]) =>
    Object.entries(successors).map(([how, successor]) => chain(`${name} ${how}`, call, successor)),
  ),
)

let kept = references
for (let round = 0; round < 100 && kept.length > 0; round++) {
  await sleep(100)
  globalThis.gc()
  kept = kept.filter(([, reference]) => reference.deref() !== undefined)
}
const counts = {}
for (const [label] of kept) counts[label] = (counts[label] ?? 0) + 1
console.log(JSON.stringify({ callbacks: contexts.length, kept: counts }))
await holdfast.close()
if (redlock) await redlock.quit()
