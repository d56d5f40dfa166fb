// Where, when and how the saved results were measured.

/** @import { Result } from '../suite/run.mjs' */

/** @type {(values: (string | undefined)[]) => string[]} */
const distinct = (values) => [...new Set(values)].filter(Boolean)

/**
 * Groups results by a key, with the largest group first.
 * @param {Result[]} results
 * @param {(result: Result) => string} keyOf
 */
function groupBy(results, keyOf) {
  return distinct(results.map(keyOf))
    .map((key) => results.filter((result) => keyOf(result) === key))
    .sort((a, b) => b.length - a.length)
}

/**
 * The machine of most results.
 * @param {Result[]} results
 */
export const mainMachine = (results) =>
  groupBy(results, ({ environment }) => environment.machine)[0][0].environment.machine

/** @param {Result[]} results They must be from the same build. */
export function commitOf(results) {
  const commits = distinct(results.map(({ environment }) => environment.commit))
  return commits.length === 1
    ? `commit ${commits[0]}`
    : `commits ${commits.join(' and ')}, which build identical code`
}

/**
 * @param {Result[]} results They must have the same environment.
 * @param {string[]} published
 */
function describe(results, published) {
  const { commit, machine, software, against, settings } = results[0].environment
  const names = results.map(({ scenario }) => scenario)
  const isMost = published.filter((name) => names.includes(name)).length > published.length / 2
  const flags = [
    '--full',
    ...(isMost ? [] : names.map((name) => `--scenario ${name}`)),
    settings.scale !== 1 && `--scale ${settings.scale}`,
    settings.rounds && `--rounds ${settings.rounds}`,
    !settings.peers && '--no-peers',
    ...(settings.only ?? []).map((name) => `--only "${name}"`),
    ...(settings.loads ?? []).map((name) => `--load ${name}`),
    ...(against ?? []).map(({ label }) => `--against FOLDER --against-label ${label}`),
  ].filter(Boolean)
  const dates = distinct(results.map(({ date }) => date)).join(', ')
  const versions = distinct([software, ...results.map(({ server }) => server)]).join(', ')
  const repeated = results.filter((result) => result.repeated).map(({ scenario }) => scenario)
  return [
    // No version: until a release, package.json has the number of the previous one.
    `Holdfast, measured at commit ${commit} on ${dates} with \`npm run bench -- ${flags.join(' ')}\`.`,
    `Machine: ${machine}. Software: ${versions}.`,
    repeated.length > 0 && `Repeated: ${repeated.join(', ')}.`,
    settings.scale !== 1 && '`--scale` multiplies the durations and sizes stated above.',
  ]
    .filter(Boolean)
    .join(' ')
}

/**
 * @param {Result[]} results
 * @param {string[]} published The scenarios of `--full`.
 * @returns {string[]} Blocks of Markdown.
 */
export function provenanceSections(results, published) {
  const keyOf = ({ scenario, environment }) =>
    JSON.stringify([environment, published.includes(scenario)])
  const runs = groupBy(results, keyOf)
  return ['## Commits and machines', runs.map((run) => `- ${describe(run, published)}`).join('\n')]
}
