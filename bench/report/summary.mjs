// The table at the top of the results page, from which the READMEs take their delays.
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { POLLED_DOCUMENT } from '../contenders/mongodb.mjs'
import { GET_LOCK } from '../contenders/mysql.mjs'
import { ADVISORY } from '../contenders/postgres.mjs'
import { RETRIED_ROW } from '../contenders/retried.mjs'
import { HOT, NEW } from '../scenarios/loads.mjs'
import { backends } from '../suite/backends.mjs'
import { formatRounded, markdownTable } from './format.mjs'
import { SERVICE } from './groups.mjs'
import { headline } from './throughput.mjs'

/** @import { Figures } from './figures.mjs' */

const ENGINES = ['redis', 'postgres', 'sqlite', 'mysql', 'mongodb']

/** The contenders of each row. An engine has at most one of them. */
const LOCKS = {
  Holdfast: [HOLDFAST],
  'retrying lock': ['redis-semaphore, 1 ms retry', RETRIED_ROW, POLLED_DOCUMENT],
  'database lock': [ADVISORY, GET_LOCK],
}

/** `rivals` are the locks that the READMEs compare Holdfast with. */
const CASES = {
  Free: { load: NEW, key: 'medianMs', rivals: ['retrying lock', 'database lock'] },
  Busy: { load: HOT, key: 'p99Ms', rivals: ['database lock'] },
}

/**
 * The wait in milliseconds, or `Infinity` if calls were unserved: the delay omits those, so it
 * would flatter the lock.
 * @param {Figures} figures
 * @param {string[]} contenders The first of these that was measured counts.
 * @returns {number | undefined}
 */
function waitOf(figures, { load, key }, engine, contenders) {
  const entry = contenders
    .map((contender) => figures.entry(`${engine}-service`, contender, load.label))
    .find(Boolean)
  return entry?.values.unserved > 0 ? Number.POSITIVE_INFINITY : entry?.values[key]
}

/**
 * One contender's wait on a busy lock.
 * @param {Figures} figures
 * @param {string} engine
 * @param {string} contender
 */
export function busyWaitOf(figures, engine, contender) {
  return waitOf(figures, CASES.Busy, engine, [contender])
}

/**
 * How many milliseconds longer Holdfast waits than its best rival, on each engine that has one.
 * @param {Figures} figures
 * @param {keyof typeof CASES} name
 */
export function extraWaits(figures, name) {
  return ENGINES.map((engine) => {
    const wait = (lock) => waitOf(figures, CASES[name], engine, LOCKS[lock])
    return wait('Holdfast') - Math.min(...CASES[name].rivals.map(wait).filter(Number.isFinite))
  })
    .filter(Number.isFinite)
    .map((ms) => Math.max(0, ms))
}

/**
 * @param {Figures} figures
 * @returns {(string | false)[]} Blocks of Markdown.
 */
export function summarySections(figures) {
  const rows = Object.entries(CASES).flatMap(([name, each]) =>
    Object.keys(LOCKS).map((lock) => [
      `${name}: ${lock}`,
      ...ENGINES.map((engine) => {
        const wait = waitOf(figures, each, engine, LOCKS[lock])
        return wait === Number.POSITIVE_INFINITY ? 'Overloaded' : formatRounded(wait)
      }),
    ]),
  )
  return [
    '## Summary',
    headline(figures),
    markdownTable([['Wait, ms', ...ENGINES.map((engine) => backends[engine].label)], ...rows]),
    figures.source(SERVICE),
    `Each call waits this long, then works for 10 ms. _Free_ rows show the median when every call locks a new name, under [a light load](#a-light-load). _Busy_ rows show the 99th percentile at ${HOT.perSecond} calls a second on one name, which can [saturate the lock](#headroom-on-one-lock). Queueing does not always improve [the median](#what-a-service-sees). An overloaded lock left calls unserved.`,
    'The retrying locks are redis-semaphore with a 1 ms retry, and elsewhere an insert that is retried every 10 ms. The database locks are `pg_advisory_lock` and `GET_LOCK`.',
    'The README takes its delays from this table, and those of other libraries from [the service loads](#what-a-service-sees).',
  ]
}
