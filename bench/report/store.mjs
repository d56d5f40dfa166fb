import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isStandalone, scenarios } from '../scenarios/index.mjs'
import { GROUPS } from './groups.mjs'
import { PUBLISHED, renderPage } from './page.mjs'
import { README_FILES, withHeadlines } from './readme.mjs'

/** @import { Environment } from '../suite/environment.mjs' */
/** @import { Result } from '../suite/run.mjs' */

const root = fileURLToPath(new URL('../..', import.meta.url))

/** The published results, which the READMEs quote. */
export const RESULTS_FOLDER = join(root, 'bench/results')

const NAMES = scenarios.map(({ name }) => name)

/**
 * @param {string} folder
 * @returns {Result[]}
 */
function loadResults(folder) {
  return NAMES.map((name) => join(folder, `${name}.json`))
    .filter(existsSync)
    .map((file) => JSON.parse(readFileSync(file, 'utf8')))
}

/**
 * Discards the results that a run replaces, so that an interrupted run leaves no mixed group.
 * Throws instead if a result that it keeps cannot be compared with the new ones of its group.
 * @param {string} folder
 * @param {{ name: string }[]} selected
 * @param {Environment} environment
 */
export function prepareFolder(folder, selected, environment) {
  const isSelected = (name) => selected.some((scenario) => scenario.name === name)
  const saved = loadResults(folder)
  assertComparable([
    ...selected.map(({ name }) => ({ scenario: name, environment })),
    ...saved.filter(({ scenario }) => !isSelected(scenario)),
  ])
  const isComplete = PUBLISHED.every(isSelected)
  for (const { scenario, environment: earlier } of saved) {
    // A result of the same build stays until `saveResult`, which marks the repeat.
    const isOutdated = isSelected(scenario) && differenceOf(earlier, environment) !== undefined
    if (isOutdated || (isComplete && !isStandalone(scenario))) {
      rmSync(join(folder, `${scenario}.json`))
    }
  }
}

/**
 * Marks a result that replaces one of the same build, so that the page discloses the repeat.
 * @param {string} folder
 * @param {Result} result
 */
export function saveResult(folder, result) {
  const rounded = (_, value) =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(9)) : value
  mkdirSync(folder, { recursive: true })
  const file = join(folder, `${result.scenario}.json`)
  const saved = existsSync(file) ? { ...result, repeated: true } : result
  writeFileSync(file, `${JSON.stringify(saved, rounded, 1)}\n`)
}

/**
 * The property that keeps two results from being compared, if any. Their commits may differ if
 * they build identical code, such as before and after committing results; the page names both.
 * @param {Environment} one
 * @param {Environment} other
 */
function differenceOf(one, other) {
  return ['build', 'against', 'machine', 'software', 'settings'].find(
    (key) => JSON.stringify(one[key]) !== JSON.stringify(other[key]),
  )
}

/**
 * Throws unless the results of each group can be compared with each other.
 * @param {Pick<Result, 'scenario' | 'environment'>[]} results
 */
function assertComparable(results) {
  for (const group of GROUPS) {
    const [first, ...others] = results.filter(({ scenario }) => group.includes(scenario))
    for (const other of others) {
      const key = differenceOf(first.environment, other.environment)
      if (key === undefined) continue
      const describe = ({ scenario, environment }) =>
        `${scenario} at commit ${environment.commit} has ${key} ${JSON.stringify(environment[key]) ?? 'none'}`
      const flags = group.map((name) => `--scenario ${name}`).join(' ')
      throw new RangeError(
        `Cannot mix results: ${describe(other)}, but ${describe(first)}. The page compares them, so use --out, or measure them together: ${flags}`,
      )
    }
  }
}

/**
 * The published page describes one build, so it omits those of `--against` in most scenarios.
 * @param {Result} result
 * @returns {Result}
 */
function withoutOtherBuilds(result) {
  if (scenarios.find(({ name }) => name === result.scenario)?.publishesOtherBuilds) return result
  return { ...result, entries: result.entries.filter(({ kind }) => kind !== 'against') }
}

/**
 * Generates the page from the saved results and, for the published ones, the READMEs' figures.
 * @param {string} folder
 * @returns {[file: string, text: string][]}
 */
function generate(folder) {
  const results = loadResults(folder)
  if (results.length === 0) throw new RangeError(`No results in ${folder}. Run with --full first.`)
  assertComparable(results)
  const page = join(folder, 'README.md')
  if (resolve(folder) !== RESULTS_FOLDER) return [[page, renderPage(results)]]
  return [
    [page, renderPage(results.map(withoutOtherBuilds))],
    ...README_FILES.map((name) => {
      const file = join(root, name)
      return [file, withHeadlines(name, readFileSync(file, 'utf8'), results)]
    }),
  ]
}

/** @param {string} folder */
export function writeReport(folder) {
  for (const [file, text] of generate(folder)) writeFileSync(file, text)
}

/**
 * The files that `writeReport` would change.
 * @param {string} folder
 */
export function staleFiles(folder) {
  return generate(folder)
    .filter(([file, text]) => !existsSync(file) || readFileSync(file, 'utf8') !== text)
    .map(([file]) => relative(root, file))
}
