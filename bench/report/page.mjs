import { SERVICE_ENGINES } from '../scenarios/service.mjs'
import { SHARED_SERVERS } from '../suite/backends.mjs'
import { engineSections } from './engines.mjs'
import { Figures } from './figures.mjs'
import { librarySections } from './libraries.mjs'
import { serviceSections } from './service.mjs'

/** @import { Result } from '../suite/run.mjs' */

const on = (engine, ...kinds) => kinds.map((kind) => `${engine}-${kind}`)

/** The scenarios that the page shows, and that a full run measures. */
export const PUBLISHED = [
  ...on('redis', 'serial', 'parallel', 'handoff-8', 'cluster', 'burst'),
  ...on('postgres', 'serial', 'parallel', 'handoff-8', 'idle'),
  ...on('sqlite', 'serial', 'handoff-8'),
  ...SHARED_SERVERS.flatMap((engine) => on(engine, 'serial', 'handoff-8', 'idle', 'queue')),
  ...Object.keys(SERVICE_ENGINES).map((engine) => `${engine}-service`),
  'mysql-parallel',
  'mariadb-parallel',
  'running-costs',
  'quorum-3',
  'first-lock',
  'heap',
  'waiting',
  'footprint',
  'telemetry',
]

/**
 * @param {Result[]} results
 * @returns {string} Markdown.
 */
export function renderPage(results) {
  const figures = new Figures(results)
  const runs = groupByRun(results)
  const blocks = [
    '# Benchmark results',
    runs.length > 1 &&
      'These results come from [several runs](#commits-and-machines). Compare absolute figures only within a run.',
    gaps(results),
    'An operation is one acquire and its release, and CPU time is per operation. Figures are medians, with their 95% confidence interval in parentheses if they were measured in six rounds or more. A dash means no result. All processes share one machine, so absolute figures will differ on yours: see [how to run the suite](../README.md).',
    ...serviceSections(figures),
    ...librarySections(figures),
    ...engineSections(figures),
    '## Commits and machines',
    results.some(({ environment }) => environment.settings.scale !== 1) &&
      '`--scale` multiplies the durations and sample counts that this page states.',
    ...runs.map(provenance),
  ]
  return `${blocks.filter(Boolean).join('\n\n')}\n`
}

/**
 * @param {Result[]} results
 * @returns {Result[][]}
 */
function groupByRun(results) {
  const keys = results.map(({ environment }) => JSON.stringify(environment))
  return [...new Set(keys)].map((key) => results.filter((_, index) => keys[index] === key))
}

/** @param {Result[]} results Those of one run. */
function provenance(results) {
  const { commit, machine, software, against, settings } = results[0].environment
  const distinct = (values) => [...new Set(values)].filter(Boolean).join(', ')
  const dates = distinct(results.map(({ date }) => date))
  const versions = distinct([software, ...results.map(({ server }) => server)])
  const flags = [
    '--full',
    settings.scale !== 1 && `--scale ${settings.scale}`,
    settings.rounds && `--rounds ${settings.rounds}`,
    !settings.peers && '--no-peers',
    ...(settings.only ?? []).map((name) => `--only "${name}"`),
    ...(against ?? []).map(({ label }) => `--against FOLDER --against-label ${label}`),
  ].filter(Boolean)
  const names = distinct(results.map(({ scenario }) => scenario))
  return `Measured at commit ${commit} on ${dates} with \`npm run bench -- ${flags.join(' ')}\`: ${names}. Machine: ${machine}. Software: ${versions}.`
}

/** @param {Result[]} results */
function gaps(results) {
  const failed = results.filter((result) => result.failed).map(({ scenario }) => scenario)
  const missing = PUBLISHED.filter((name) => !results.some(({ scenario }) => scenario === name))
  const sentences = [
    failed.length > 0 && `Failed: ${failed.join(', ')}.`,
    missing.length > 0 && `Not measured: ${missing.join(', ')}.`,
  ].filter(Boolean)
  return sentences.length > 0 && `**Incomplete run.** ${sentences.join(' ')}`
}
