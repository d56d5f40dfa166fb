import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, relative, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isStandalone, scenarios } from '../scenarios/index.mjs'
import { PUBLISHED, renderPage } from './page.mjs'
import { README_FILES, withHeadlines } from './readme.mjs'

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
 * A complete run discards the saved results. A partial run must match those that it keeps.
 * A standalone scenario affects only its own result.
 * @param {string} folder
 * @param {import('../scenarios/index.mjs').Scenario[]} selected
 * @param {import('../suite/environment.mjs').Environment} environment
 */
export function prepareFolder(folder, selected, environment) {
  const isSelected = (name) => selected.some((scenario) => scenario.name === name)
  const isComplete = PUBLISHED.every(isSelected)
  if (!isComplete && !selected.every(({ standalone }) => standalone)) {
    const isKept = ({ scenario }) => !isSelected(scenario) && !isStandalone(scenario)
    assertComparable(loadResults(folder).filter(isKept), environment)
  }
  const discarded = NAMES.filter((name) => (isStandalone(name) ? isSelected(name) : isComplete))
  for (const name of discarded) rmSync(join(folder, `${name}.json`), { force: true })
}

/**
 * Marks a result that replaces an earlier one, so that the page discloses the repeat.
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
 * Throws unless the results are comparable with one from `expected`. Commits may differ only if
 * they build identical code, such as before and after committing results; the page names both.
 * @param {Result[]} results
 * @param {import('../suite/environment.mjs').Environment} expected
 */
function assertComparable(results, expected) {
  const advice = 'Run all scenarios again, or use --out.'
  for (const { scenario, environment } of results) {
    for (const key of ['build', 'against', 'machine', 'software', 'settings']) {
      const [saved, wanted] = [environment, expected].map(
        (each) => JSON.stringify(each[key]) ?? 'none',
      )
      if (saved === wanted) continue
      throw new RangeError(
        `Cannot mix results: ${scenario} was measured at commit ${environment.commit} with ${key} ${saved}, not ${wanted}. ${advice}`,
      )
    }
  }
}

/**
 * Generates the page from the saved results and, for the published ones, the READMEs' figures.
 * @param {string} folder
 * @returns {[file: string, text: string][]}
 */
function generate(folder) {
  const results = loadResults(folder)
  if (results.length === 0) throw new RangeError(`No results in ${folder}. Run with --full first.`)
  const readmes = resolve(folder) === RESULTS_FOLDER ? README_FILES : []
  return [
    [join(folder, 'README.md'), renderPage(results)],
    ...readmes.map((name) => {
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
