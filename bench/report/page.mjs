import { SHARED_SERVERS } from '../suite/backends.mjs'
import { engineSections } from './engines.mjs'
import { Figures } from './figures.mjs'
import { librarySections } from './libraries.mjs'

/** @import { Result } from '../suite/run.mjs' */

const on = (engine, ...kinds) => kinds.map((kind) => `${engine}-${kind}`)

/** The scenarios that the page shows, and that a full run measures. */
export const PUBLISHED = [
  ...on('redis', 'serial', 'parallel', 'handoff-8', 'cluster', 'burst'),
  ...on('postgres', 'serial', 'parallel', 'handoff-8', 'idle'),
  ...on('sqlite', 'serial', 'handoff-8'),
  ...SHARED_SERVERS.flatMap((engine) => on(engine, 'serial', 'handoff-8', 'idle', 'queue')),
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
  const blocks = [
    '# Benchmark results',
    ...provenance(results),
    gaps(results),
    'An operation is one acquire and its release, and CPU time is per operation. Figures are medians, with their 95% confidence interval in parentheses if they were measured in six rounds or more. A dash means no result. All processes share one machine, so absolute figures will differ on yours: see [how to run the suite](../README.md).',
    ...librarySections(figures),
    ...engineSections(figures),
  ]
  return `${blocks.filter(Boolean).join('\n\n')}\n`
}

/** @param {Result[]} results */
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
  const elsewhere = results
    .filter(({ environment }) => environment.commit !== commit)
    .map(({ scenario, environment }) => `${scenario} (${environment.commit})`)
  return [
    `Measured at commit ${commit} on ${dates} with \`npm run bench -- ${flags.join(' ')}\`. Machine: ${machine}. Software: ${versions}.`,
    elsewhere.length > 0 &&
      `Measured at another commit that builds identical code: ${elsewhere.join(', ')}.`,
  ]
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
