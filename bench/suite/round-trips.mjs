// Counts the sequential round trips of everyday calls. The tests pin the same counts.
import { startRelay } from '../../scripts/servers/relay.mjs'

/** Each reply is held this long, so that requests that are sent together get the same number. */
export const DELAY_MS = 20
/** The MongoDB driver opens two connections at a time, and `all` needs ten for its releases. */
const REPEATS = 6
/** No renewal or timeout falls within a call. */
const SETTINGS = { connectTimeoutMs: 60_000, commandTimeoutMs: 60_000, requestTimeoutMs: 120_000 }

export const CALLS = {
  freeLock: 'A free lock',
  onceMiss: '`once`, first call',
  onceHit: '`once`, duplicate',
  allOfTen: '`all`, ten names',
  runTick: '`runTick`',
  repeatedTick: '`runTick`, repeated',
}

/**
 * Numbers round trips with a logical clock: a request belongs to the trip after the latest one
 * that the client has completed on any connection.
 */
function tripCounter() {
  const counter = {
    completed: 0,
    /** @type {import('../../scripts/servers/relay.mjs').Profile} */
    profile: ({ toServer, toClient }) => {
      let trip = 0
      return {
        fromClient(bytes) {
          trip = counter.completed + 1
          toServer(bytes)
        },
        fromServer(bytes) {
          const own = trip
          setTimeout(() => {
            counter.completed = Math.max(counter.completed, own)
            toClient(bytes)
          }, DELAY_MS)
        },
      }
    },
  }
  return counter
}

/** @typedef {Pick<typeof import('holdfast'), 'connect'> & Pick<typeof import('holdfast/schedule'), 'runTick'>} Library */

/**
 * Connects through a relay that delays each reply. Make the calls in order, with a new ID each time.
 * @param {Library} library
 * @param {string} url
 * @param {number} [relayPort] The port that the server announces.
 */
export async function connectDistant({ connect, runTick }, url, relayPort) {
  const counter = tripCounter()
  await using stack = new AsyncDisposableStack()
  const relay = stack.use(await startRelay(Number(new URL(url).port), counter.profile, relayPort))
  const holdfast = await connect(relay.urlFor(url), SETTINGS)
  stack.defer(() => holdfast.close())
  // A new server looks like one that has lost its data, so it starts with a recovery pause.
  if (url.includes('afterFailover=wait')) await holdfast.endRecovery()
  const work = () => 'done'
  /** @type {(id: string) => Promise<{ ran: boolean }>} */
  const tick = (id) => runTick(holdfast, `job:${id}`, { everyMs: 60_000 }, work)
  /** @type {Record<keyof CALLS, (id: string) => Promise<unknown>>} */
  const calls = {
    freeLock: (id) => holdfast.mutex(`lock:${id}`).run(work),
    onceMiss: (id) => holdfast.once(`once:${id}`, work),
    onceHit: (id) => holdfast.once(`once:${id}`, work),
    allOfTen: (id) =>
      holdfast.all(Array.from({ length: 10 }, (_, index) => `all:${id}:${index}`)).run(work),
    async runTick(id) {
      if (!(await tick(id)).ran) throw new Error('runTick skipped its job.')
    },
    repeatedTick: tick,
  }
  const resources = stack.move()
  return { calls, counter, [Symbol.asyncDispose]: () => resources.disposeAsync() }
}

/**
 * @param {Library} library
 * @param {string} url
 * @param {number} [relayPort]
 * @returns {Promise<Record<keyof CALLS, number>>} The fewest round trips of several calls, because
 *   a heartbeat, a new connection, a new tick or the upload of a script can only add some.
 */
export async function countRoundTrips(library, url, relayPort) {
  await using distant = await connectDistant(library, url, relayPort)
  const { calls, counter } = distant
  const fewest = {}
  for (let repeat = 0; repeat <= REPEATS; repeat++) {
    const id = crypto.randomUUID()
    for (const [name, call] of Object.entries(calls)) {
      const before = counter.completed
      await call(id)
      fewest[name] = Math.min(fewest[name] ?? Infinity, counter.completed - before)
    }
  }
  return fewest
}
