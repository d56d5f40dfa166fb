import { isStandalone } from '../scenarios/index.mjs'
import { QUEUE_ENGINES } from '../scenarios/queues.mjs'
import { scheduleRows } from '../scenarios/schedule-rows.mjs'
import { SERVICE_ENGINES } from '../scenarios/service.mjs'
import { engineSections } from './engines.mjs'
import { Figures } from './figures.mjs'
import { librarySections } from './libraries.mjs'
import { scheduleSections } from './schedules.mjs'
import { serviceSections } from './service.mjs'

/** @import { Result } from '../suite/run.mjs' */

const on = (engine, ...kinds) => kinds.map((kind) => `${engine}-${kind}`)

/** The scenarios that the page shows, and that a full run measures. */
export const PUBLISHED = [
  ...Object.keys(SERVICE_ENGINES).flatMap((engine) => on(engine, 'service', 'serial')),
  ...['redis', 'postgres', 'mysql', 'mariadb'].map((engine) => `${engine}-parallel`),
  ...QUEUE_ENGINES.map((engine) => `${engine}-queue`),
  ...on('redis', 'proxy', 'handoff-8', 'cluster', 'burst'),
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
  const together = results.filter(({ scenario }) => !isStandalone(scenario))
  const rows = results.find(({ scenario }) => scenario === scheduleRows.name)
  const blocks = [
    '# Benchmark results',
    together.length > 0 && provenance(together),
    gaps(results),
    'An operation is one acquire and its release. CPU time and commands are per operation. Figures are medians, with their 95% confidence interval in parentheses if they were measured in six rounds or more. A dash means no result. Cores are pinned only in the throughput and handoff scenarios. All processes share one machine, so absolute figures will differ on yours: see [how to run the suite](../README.md).',
    ...serviceSections(figures),
    ...librarySections(figures),
    ...engineSections(figures),
    ...(rows ? scheduleSections(figures, provenance([rows])) : []),
  ]
  return `${blocks.filter(Boolean).join('\n\n')}\n`
}

/** @param {Result[]} results */
function provenance(results) {
  const { version, machine, software, against, settings } = results[0].environment
  const distinct = (values) => [...new Set(values)].filter(Boolean).join(', ')
  const dates = distinct(results.map(({ date }) => date))
  const versions = distinct([software, ...results.map(({ server }) => server)])
  const [{ scenario }] = results
  const flags = [
    '--full',
    isStandalone(scenario) && `--scenario ${scenario}`,
    settings.scale !== 1 && `--scale ${settings.scale}`,
    settings.rounds && `--rounds ${settings.rounds}`,
    !settings.peers && '--no-peers',
    ...(settings.only ?? []).map((name) => `--only "${name}"`),
    ...(settings.loads ?? []).map((name) => `--load ${name}`),
    ...(against ?? []).map(({ label }) => `--against FOLDER --against-label ${label}`),
  ].filter(Boolean)
  const commit = distinct(results.map(({ environment }) => environment.commit))
  const repeated = distinct(results.map((result) => result.repeated && result.scenario))
  const repeats = repeated ? ` Repeated: ${repeated}.` : ' No scenario was repeated.'
  const scaled =
    settings.scale === 1 ? '' : ' `--scale` multiplies the durations and sizes stated below.'
  return `Holdfast ${version}, measured at commit ${commit} on ${dates} with \`npm run bench -- ${flags.join(' ')}\`. Machine: ${machine}. Software: ${versions}.${isStandalone(scenario) ? '' : repeats}${scaled}`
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
