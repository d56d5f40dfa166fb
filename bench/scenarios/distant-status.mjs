import { startRelay } from '../../scripts/servers/relay.mjs'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { entryPoint } from '../suite/library.mjs'
import { startPostgres } from '../suite/postgres.mjs'

const DELAY_MS = 20
const COUNT = 1000
const DAY_MS = 86_400_000
/** No timeout falls within a measurement. */
const SETTINGS = { connectTimeoutMs: 60_000, commandTimeoutMs: 60_000, requestTimeoutMs: 120_000 }

/** @type {import('../../scripts/servers/relay.mjs').Profile} */
const delayReplies = ({ toClient }) => ({
  fromServer: (bytes) => void setTimeout(toClient, DELAY_MS, bytes),
})

/**
 * Stores the locks and jobs with a build, and connects it through a relay.
 * @param {AsyncDisposableStack} stack
 * @param {string} build
 * @param {string} url
 */
async function prepare(stack, build, url) {
  const { connect } = await import(entryPoint(build))
  const { runTick } = await import(entryPoint(build, './schedule'))
  const owner = stack.use(await connect(url, { ...SETTINGS, ttlMs: 60_000 }))
  const store = async (_, index) => {
    await runTick(owner, `job:${index}`, { everyMs: DAY_MS }, () => {})
    await owner.mutex(`lock:${index}`).acquire()
  }
  await Promise.all(Array.from({ length: COUNT }, store))
  const relay = stack.use(await startRelay(Number(new URL(url).port), delayReplies))
  const open = async (readOnly) => {
    const holdfast = stack.use(await connect(relay.urlFor(url), { ...SETTINGS, readOnly }))
    // This opens the connections.
    await holdfast.status()
    return holdfast
  }
  return { application: await open(false), readOnly: await open(true) }
}

/** @param {{ monitors: Record<string, import('holdfast').Holdfast> }} each */
async function measure({ monitors }) {
  const times = {}
  for (const [key, holdfast] of Object.entries(monitors)) {
    const startedAt = performance.now()
    const { locks, jobs } = await holdfast.status()
    times[key] = performance.now() - startedAt
    if (locks.length !== COUNT || jobs.length !== COUNT)
      throw new Error('The status is incomplete.')
  }
  return times
}

/** @type {import('./index.mjs').Scenario} */
export const distantStatus = {
  name: 'distant-status',
  title: `Time of status() for 1,000 locks and 1,000 jobs on PostgreSQL, at a round trip of ${DELAY_MS} ms`,
  columns: { application: '`status()`: ms', readOnly: '`status()` with `readOnly`: ms' },
  budgetMs: 240_000,
  standalone: true,
  publishesOtherBuilds: true,
  async run(context) {
    const backend = await startPostgres(context)
    await using stack = new AsyncDisposableStack()
    const cases = []
    for (const contender of context.select('postgres', [HOLDFAST])) {
      const { url } = await backend.target()
      cases.push({ contender, monitors: await prepare(stack, contender.build, url) })
    }
    return await context.interleave(cases, { rounds: 5 }, measure)
  },
}
