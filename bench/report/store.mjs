import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { scenarios } from '../scenarios/index.mjs'
import { renderChart } from './chart.mjs'
import { compare } from './comparison.mjs'
import { CHART_FILE, renderPage } from './page.mjs'

/** @import { Result } from '../suite/run.mjs' */

const NAMES = scenarios.flatMap(({ name, aliases = [] }) => [name, ...aliases])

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
 * @param {string} folder
 * @param {import('../scenarios/index.mjs').Scenario[]} selected
 * @param {import('../suite/environment.mjs').Environment} environment
 */
export function prepareFolder(folder, selected, environment) {
  if (selected.length < scenarios.length) {
    const isKept = ({ scenario }) => !selected.some(({ name }) => name === scenario)
    assertComparable(loadResults(folder).filter(isKept), environment)
    return
  }
  for (const file of NAMES.flatMap((name) => [`${name}.json`, `${name}.svg`])) {
    rmSync(join(folder, file), { force: true })
  }
}

/**
 * @param {string} folder
 * @param {Result} result
 */
export function saveResult(folder, result) {
  const rounded = (_, value) =>
    typeof value === 'number' && !Number.isInteger(value) ? Number(value.toPrecision(9)) : value
  mkdirSync(folder, { recursive: true })
  writeFileSync(join(folder, `${result.scenario}.json`), `${JSON.stringify(result, rounded, 1)}\n`)
}

/**
 * Throws unless the results can share a page with one from `expected`. Commits may differ only if
 * they build identical code, such as before and after committing results; the page then says so.
 * @param {Result[]} results
 * @param {import('../suite/environment.mjs').Environment} expected
 */
function assertComparable(results, expected) {
  const advice = 'Run all scenarios again, or use another folder with --out.'
  for (const { scenario, environment } of results) {
    if (!environment) throw new RangeError(`The saved results have an older format. ${advice}`)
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
 * Generates the page and its chart from the saved results.
 * @param {string} folder
 */
export async function writeReport(folder) {
  const results = loadResults(folder)
  if (results.length === 0) throw new RangeError(`No results in ${folder}. Run with --full first.`)
  assertComparable(results, results[0].environment)
  const comparisons = compare(results)
  const chart = join(folder, CHART_FILE)
  if (comparisons.length > 0) writeFileSync(chart, await renderChart(comparisons))
  else rmSync(chart, { force: true })
  writeFileSync(join(folder, 'README.md'), renderPage(results, comparisons))
}
