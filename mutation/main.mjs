#!/usr/bin/env node
// Measures how many small faults in the safety code the tests detect.
import { readFileSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { installPackage } from '../scripts/install/packages.mjs'
import { GROUPS } from './groups.mjs'
import { load, merge, outcomeOf, rangeOf, save, scores, TARGET_PERCENT } from './results.mjs'

const HELP = `npm run mutation                 test every mutant
npm run mutation -- GROUP...     only these groups: ${Object.keys(GROUPS).join(', ')}

  --survivors   Repeat only the survivors and timeouts of the last run, and all of a changed file
  --report      Print the saved results, and test only the files that have none or have changed
  --workers N   Test N mutants at a time (default: one per core)

Exits with 1 if the total is below ${TARGET_PERCENT.total}% or a file is below ${TARGET_PERCENT.file}%, and with 2 if it cannot run.`

const OPTIONS = /** @type {const} */ ({
  survivors: { type: 'boolean' },
  report: { type: 'boolean' },
  workers: { type: 'string', default: String(availableParallelism()) },
  help: { type: 'boolean' },
})

/** @typedef {import('./results.mjs').Mutant} Mutant */

/**
 * Resolves to the mutants of each of the group's files, which it also saves.
 * @param {string} group
 * @param {{ survivors?: boolean, report?: boolean, workers: string }} flags
 * @returns {Promise<[string, Mutant[]][]>}
 */
async function testGroup(group, { survivors, report, workers }) {
  const files = GROUPS[group].files.map((file) => ({
    file,
    source: readFileSync(file, 'utf8'),
    saved: survivors || report ? load(file) : undefined,
  }))
  const mutate = files.flatMap(({ file, saved }) => {
    if (saved === undefined) return [file]
    const open = report
      ? []
      : saved.filter((mutant) => ['survivor', 'timeout'].includes(outcomeOf(mutant)))
    return open.map((mutant) => `${file}:${rangeOf(mutant)}`)
  })
  const tested = mutate.length > 0 ? await testMutants(group, mutate, Number(workers)) : []
  return files.map(({ file, source, saved = [] }) => {
    const own = tested.filter(({ fileName }) => resolve(fileName) === resolve(file))
    const mutants = merge(saved, own)
    save(file, source, mutants)
    return [file, mutants]
  })
}

/** @type {typeof import('./stryker.mjs').runStryker} */
async function testMutants(group, mutate, workers) {
  await installPackage('mutation', () => console.error('Installing Stryker'))
  const { runStryker } = await import('./stryker.mjs')
  console.error(`Testing the group ${group}`)
  return await runStryker(group, mutate, workers)
}

/**
 * @param {string} file
 * @param {Mutant[]} mutants
 */
function printSurvivors(file, mutants) {
  const lines = readFileSync(file, 'utf8').split('\n')
  const survivors = mutants
    .filter((mutant) => outcomeOf(mutant) === 'survivor')
    .sort((a, b) => a.location.start.line - b.location.start.line)
  for (const { location, replacement, status } of survivors) {
    const { start, end } = location
    const line = lines[start.line - 1]
    const code =
      start.line === end.line
        ? line.slice(start.column - 1, end.column - 1)
        : `${line.slice(start.column - 1)}…`
    console.log(`${file}:${start.line} ${status}: ${code} → ${replacement.replace(/\s+/g, ' ')}`)
  }
}

/** @param {ReturnType<typeof scores>} rows */
function printTable(rows) {
  const width = Math.max(...rows.map(({ name }) => name.length))
  /** @type {(name: string, cells: unknown[]) => string} */
  const line = (name, cells) =>
    name.padEnd(width) + cells.map((cell) => String(cell).padStart(11)).join('')
  console.log(`\n${line('File', ['Mutants', 'Survivors', 'Hangs', 'Timeouts', 'Detected'])}`)
  for (const { name, mutants, counts, percent, isMet } of rows) {
    const cells = [mutants, counts.survivor, counts.hang, counts.timeout, `${percent.toFixed(1)}%`]
    console.log(`${line(name, cells)}${isMet ? '' : '  below the target'}`)
  }
}

/** Resolves to the exit code. */
async function main() {
  const { values: flags, positionals } = parseArgs({ options: OPTIONS, allowPositionals: true })
  if (flags.help) {
    console.log(HELP)
    return 0
  }
  const all = Object.keys(GROUPS)
  const unknown = positionals.find((name) => !all.includes(name))
  if (unknown !== undefined) throw new Error(`Unknown group "${unknown}". Use ${all.join(', ')}.`)
  if (!/^[1-9]\d*$/.test(flags.workers)) throw new Error('--workers must be a positive integer.')
  const groups = all.filter((name) => positionals.length === 0 || positionals.includes(name))

  process.chdir(fileURLToPath(new URL('..', import.meta.url)))
  /** @type {Map<string, Mutant[]>} */
  const results = new Map()
  for (const group of groups) {
    for (const [file, mutants] of await testGroup(group, flags)) results.set(file, mutants)
  }
  for (const [file, mutants] of results) printSurvivors(file, mutants)
  const rows = scores(results, groups.length === all.length)
  printTable(rows)
  return rows.every(({ isMet }) => isMet) ? 0 : 1
}

process.exitCode = await main().catch((error) => {
  console.error(error.message)
  return 2
})
