/** The saved result of each mutant, and the scores that follow from them. */
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { HANG } from './watchdog.mjs'

/**
 * @typedef {{ line: number, column: number }} Position Both count from 1.
 * @typedef {object} Mutant
 * @property {{ start: Position, end: Position }} location
 * @property {string} replacement
 * @property {string} status
 * @property {string} [statusReason]
 */

export const TARGET_PERCENT = { total: 90, file: 85 }

const FOLDER = 'mutation/reports'

/** @param {string} file */
const reportOf = (file) => join(FOLDER, `${file.replaceAll('/', '_')}.json`)

/**
 * Returns the saved mutants of a file, unless it has changed since.
 * @param {string} file
 * @returns {Mutant[] | undefined}
 */
export function load(file) {
  if (!existsSync(reportOf(file))) return undefined
  const { source, mutants } = JSON.parse(readFileSync(reportOf(file), 'utf8'))
  return source === readFileSync(file, 'utf8') ? mutants : undefined
}

/**
 * @param {string} file
 * @param {string} source its text when the run started
 * @param {Mutant[]} mutants
 */
export function save(file, source, mutants) {
  mkdirSync(FOLDER, { recursive: true })
  writeFileSync(reportOf(file), JSON.stringify({ source, mutants }))
}

/**
 * The mutant's code, in the form of Stryker's `mutate` option, whose columns count from 0.
 * @param {Mutant} mutant
 */
export function rangeOf({ location: { start, end } }) {
  return `${start.line}:${start.column - 1}-${end.line}:${end.column - 1}`
}

/**
 * Replaces earlier results by later ones of the same mutant, and leaves out excluded mutants.
 * @param {Mutant[]} earlier
 * @param {Mutant[]} later
 */
export function merge(earlier, later) {
  const all = [...earlier, ...later].filter(({ status }) => status !== 'Ignored')
  return [...new Map(all.map((each) => [`${rangeOf(each)} ${each.replacement}`, each])).values()]
}

/**
 * Of the detections, only a `timeout` depends on wall-clock time, so that a stall can cause it.
 * @param {Mutant} mutant
 * @returns {'failure' | 'hang' | 'timeout' | 'survivor'}
 */
export function outcomeOf({ status, statusReason = '' }) {
  if (status === 'Timeout') return 'timeout'
  // This includes a crash of the runner, which proves nothing.
  if (status !== 'Killed') return 'survivor'
  return statusReason.startsWith(HANG) ? 'hang' : 'failure'
}

/**
 * @param {string} name
 * @param {Mutant[]} mutants
 * @param {number} target
 */
function rowOf(name, mutants, target) {
  const counts = { failure: 0, hang: 0, timeout: 0, survivor: 0 }
  for (const mutant of mutants) counts[outcomeOf(mutant)]++
  // Rounded down, so that a score below its target never looks sufficient.
  const percent = Math.floor((1000 * (mutants.length - counts.survivor)) / mutants.length) / 10
  return { name, mutants: mutants.length, counts, percent, isMet: percent >= target }
}

/**
 * The score of each file, and then the total.
 * @param {Map<string, Mutant[]>} results by file
 * @param {boolean} isComplete whether these are all files, to which the total's target applies
 */
export function scores(results, isComplete) {
  return [
    ...[...results].map(([file, mutants]) => rowOf(file, mutants, TARGET_PERCENT.file)),
    rowOf('Total', [...results.values()].flat(), isComplete ? TARGET_PERCENT.total : 0),
  ]
}
