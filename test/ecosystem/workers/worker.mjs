/** The Worker under test. The path names a scenario, and the query its client, URL and lock. */
import { connect, createHoldfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import pg from 'pg'
import postgresJs from 'postgres'

const TTL_MS = 6000
const OPTIONS = { ttlMs: TTL_MS, commandTimeoutMs: 10_000, requestTimeoutMs: 30_000 }
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
const outcome = (work) =>
  Promise.try(work).then(
    () => 'ok',
    (error) => error.code ?? String(error),
  )

const globals = new Map()
async function keep(key, create) {
  if (!globals.has(key)) globals.set(key, await create())
  return globals.get(key)
}

const CLIENTS = {
  url: (url) => url,
  // Holdfast only copies the settings of a Redis client, so it may outlive a request.
  ioredis: (url) => keep(url, () => new Redis(url, { lazyConnect: true })),
  pg: (url) => new pg.Pool({ connectionString: url }),
  'postgres.js': (url) => postgresJs(url),
}

const open = async ({ client, url }) => connect(await CLIENTS[client](url), OPTIONS)

async function withInstance(query, work) {
  const holdfast = await open(query)
  try {
    return await work(holdfast.mutex(query.name), holdfast)
  } finally {
    await holdfast.close()
  }
}

/** Holds the lock, with `long` for more than its TTL, and checks that a rival is kept out. */
function hold(mutex, query) {
  return mutex.run(async (lease) => {
    if (query.long) await sleep(TTL_MS + 500)
    const rival = await withInstance(query, (other) => other.tryAcquire())
    return { isExclusive: rival === null && !lease.signal.aborted, fence: lease.fence }
  })
}

const globalInstance = createHoldfast({ url: process.env.REDIS_URL, ...OPTIONS })

const SCENARIOS = {
  hold: (query) => withInstance(query, (mutex) => hold(mutex, query)),
  untilAborted: (query) =>
    withInstance(query, (mutex) =>
      mutex.run(
        ({ signal }) => new Promise((resolve) => signal.addEventListener('abort', resolve)),
      ),
    ),
  async keptInstance(query) {
    const holdfast = await keep(query.name, () => open(query))
    return hold(holdfast.mutex(query.name), query)
  },
  async keptEngine(query) {
    const client = await CLIENTS.ioredis(query.url)
    const engine = await keep(query.name, () => redis(client, { commandTimeoutMs: 10_000 }))
    return hold(createHoldfast({ engine, ttlMs: TTL_MS }).mutex(query.name), query)
  },
  globalInstance: (query) => hold(globalInstance.mutex(query.name), query),
  async keptLease(query) {
    const holdfast = await keep(query.name, () => open(query))
    const lease = await keep(holdfast, () => holdfast.mutex(query.name).acquire())
    const uses = [() => lease.signal, () => lease.assertHeld(), () => lease.renew()]
    if (query.end)
      uses.push(
        () => lease.release(),
        () => holdfast.close(),
      )
    const outcomes = []
    for (const use of uses) outcomes.push(await outcome(use))
    return outcomes
  },
  timeout: ({ url }) => connect(url, { connectTimeoutMs: 300, commandTimeoutMs: 300 }),
}

async function handle(request) {
  const { pathname, searchParams } = new URL(request.url)
  try {
    return Response.json(await SCENARIOS[pathname.slice(1)](Object.fromEntries(searchParams)))
  } catch ({ code, message }) {
    return Response.json({ code, message })
  }
}

export class Durable {
  fetch(request) {
    return handle(request)
  }
}

export default {
  fetch: (request, { DURABLE }) =>
    new URL(request.url).searchParams.has('durable')
      ? DURABLE.get(DURABLE.idFromName('only')).fetch(request)
      : handle(request),
}
