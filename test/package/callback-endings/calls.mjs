/** Every call that gives its work a lease's signal. Each of them locks `NAME`. */
import { NestFactory } from '@nestjs/core'
import { createHoldfast } from 'holdfast'
import { HOLDFAST, HoldfastModule, Locked, Scheduled } from 'holdfast/nestjs'
import { runTick, schedule, scheduleEach } from 'holdfast/schedule'
import { webLocks } from 'holdfast/web-locks'

const NAME = 'stock:1'
export const TICK_MS = 600_000

const mutex = (holdfast) => holdfast.mutex(NAME)
const handover = (holdfast) => holdfast.mutex(NAME, { handover: { withinMs: 60_000 } })
const semaphore = (holdfast) => holdfast.semaphore(NAME, { capacity: 1 })
const read = (holdfast) => holdfast.readWriteLock(NAME).read
const write = (holdfast) => holdfast.readWriteLock(NAME).write
const all = (holdfast) => holdfast.all(['account', NAME])

const nextOn =
  (lock) =>
  ({ rival }, work) =>
    lock(rival).run(work)
const nextLeader = ({ rival }, work) => rival.election(NAME).lead(work)
const nextByHandover = ({ holdfast, options }, work) => handover(holdfast).run(work, options)

/** `start` makes the call under test, and `next` queues the next holder. */
function call(start, next = nextOn(mutex)) {
  return { open: ({ settings }) => createHoldfast(settings), start, next }
}

async function useLease(acquiring, work) {
  const lease = await acquiring
  try {
    return await work(lease)
  } finally {
    await lease.release()
  }
}

function methodsOf(kind, lock, next) {
  return {
    [`${kind}.run`]: call(({ holdfast, work, options }) => lock(holdfast).run(work, options), next),
    [`${kind}.tryRun`]: call(
      ({ holdfast, work, options }) => lock(holdfast).tryRun(work, options),
      next,
    ),
    [`${kind}.acquire`]: call(
      ({ holdfast, work, options }) => useLease(lock(holdfast).acquire(options), work),
      next,
    ),
  }
}

/** Decorators are applied by hand, because Node cannot run their syntax. */
async function startNest(settings, decorator, method) {
  class Service {}
  const descriptor = { value: method }
  decorator(Service.prototype, 'method', descriptor)
  Object.defineProperty(Service.prototype, 'method', descriptor)
  const imports = [HoldfastModule.forRoot(settings)]
  const root = { module: class App {}, imports, providers: [Service] }
  const app = await NestFactory.createApplicationContext(root, { logger: false })
  return { holdfast: app.get(HOLDFAST), service: app.get(Service) }
}

function lockedMethod() {
  let app
  return {
    ...call(() => app.service.method()),
    async open({ settings, work, options }) {
      // The method receives no lease, so it gets the signal from a nested call.
      const method = () => mutex(app.holdfast).run(work, { reentrant: true })
      app = await startNest(settings, Locked(NAME, options), method)
      return app.holdfast
    },
  }
}

export const CALLS = {
  ...methodsOf('mutex', mutex),
  ...methodsOf('semaphore', semaphore, nextOn(semaphore)),
  ...methodsOf('read', read, nextOn(write)),
  ...methodsOf('write', write, nextOn(read)),
  ...methodsOf('all', all),
  'handover to another process': call(({ holdfast, work, options }) =>
    handover(holdfast).run(work, options),
  ),
  'handover to the next call': call(
    ({ holdfast, work, options }) => handover(holdfast).run(work, options),
    nextByHandover,
  ),
  'handover from the previous call': call(async ({ holdfast, work, options }) => {
    const lock = handover(holdfast)
    return await Promise.all([lock.run(() => 'first', options), lock.run(work, options)])
  }, nextByHandover),
  reentrant: call(({ holdfast, work, options }) =>
    mutex(holdfast).run(() => mutex(holdfast).run(work, { reentrant: true }), options),
  ),
  once: call(({ holdfast, work, options }) => holdfast.once(NAME, work, options)),
  getOrCreate: call(({ holdfast, work, options }) =>
    mutex(holdfast).getOrCreate({ get: () => null, create: work }, options),
  ),
  lead: call(
    ({ holdfast, work, options }) => holdfast.election(NAME).lead(work, options),
    nextLeader,
  ),
  campaign: call(
    ({ holdfast, work, options }) => useLease(holdfast.election(NAME).campaign(options), work),
    nextLeader,
  ),
  'Web Locks': {
    ...call(
      ({ holdfast, work }) => webLocks(holdfast, { prefix: 'stock:' }).request('1', work),
      nextOn(write),
    ),
    // A request takes only the standard's options.
    open: ({ settings, options }) => createHoldfast({ ...settings, ...options }),
  },
  runTick: call(({ holdfast, work, options }) =>
    runTick(holdfast, NAME, { everyMs: TICK_MS, startDeadlineMs: TICK_MS, ...options }, work),
  ),
  schedule: call(({ holdfast, work, options, onError }) => {
    schedule(holdfast, NAME, { everyMs: TICK_MS, onError, ...options }, work)
  }),
  scheduleEach: call(({ holdfast, work, options, onError }) => {
    const list = () => [{ id: 1, everyMs: TICK_MS }]
    scheduleEach(holdfast, 'stock', { list, onError, ...options }, work)
  }),
  '@Locked': lockedMethod(),
  '@Scheduled': {
    ...call(() => {}),
    async open({ settings, work, options, onError }) {
      const decorator = Scheduled(NAME, { everyMs: TICK_MS, onError, ...options })
      return (await startNest(settings, decorator, work)).holdfast
    },
  },
}
