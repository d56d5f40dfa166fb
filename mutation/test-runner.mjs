/**
 * A test runner for Stryker that stays in one process. Stryker's runner for Vitest starts a worker
 * for each mutant, which takes far longer than the tests that detect most mutants.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { declareClassPlugin, PluginKind } from '@stryker-mutator/api/plugin'
import { DryRunStatus, MutantRunStatus, TestStatus } from '@stryker-mutator/api/test-runner'
import { TestRunner, vi } from 'vitest'
// Vitest exports its run loop only here, for its browser mode.
import { startTests } from 'vitest/internal/browser'
import { SKIPPED_TESTS } from './groups.mjs'
import { Watchdog } from './watchdog.mjs'

/** @typedef {import('./watchdog.mjs').Effort} Effort */

/**
 * @typedef {object} TestResult
 * @property {string} id the bundle's name, `#`, and Vitest's ID of the test
 * @property {string} name
 * @property {string} status
 * @property {number} timeSpentMs
 * @property {Effort} effort
 * @property {string} [failureMessage]
 */

/** Passes the effort of each test from the process of the dry run to the others. */
const EFFORTS_FILE = 'bundles/efforts.json'

/**
 * A surviving mutant runs every test that reaches it, and the few long simulations would take most
 * of that time. The limit counts turns of the event loop, so that it is the same on every machine.
 */
const MAX_TURNS = 5000

const VITEST_CONFIG = {
  root: process.cwd(),
  setupFiles: [],
  sequence: { hooks: 'stack', setupFiles: 'list' },
  maxConcurrency: 1,
  // The watchdog replaces them.
  testTimeout: 0,
  hookTimeout: 0,
}

/** @param {string} id */
const bundleOf = (id) => id.split('#')[0]

/** @param {TestResult} result */
const hasFailed = ({ status }) => status === TestStatus.Failed

/** @param {TestResult} result */
const isLong = ({ effort }) => effort.turns > MAX_TURNS

class InProcessRunner {
  #watchdog = new Watchdog()
  /** The instrumented sources read the active mutant from it, and record their coverage in it. */
  #stryker = {}
  /** @type {string | undefined} */
  #activeMutant
  /** @type {Map<string, Effort> | undefined} */
  #efforts
  /** @type {string | undefined} */
  #lastDetector
  #imports = 0

  constructor() {
    // A few fixed histories, because random ones would make the score vary between runs.
    Object.assign(process.env, { HOLDFAST_SEED: '1', HOLDFAST_OPERATOR_HISTORIES: '2' })
    // They would bury the reason if this process crashes.
    process.removeAllListeners('warning')
    // `startTests` and `vi.stubEnv` expect the state of a Vitest worker.
    globalThis.__vitest_worker__ = { ctx: {}, metaEnv: process.env }
    globalThis.__stryker__ = Object.defineProperty(this.#stryker, 'activeMutant', {
      // A loop that never yields ends when its mutant is turned off.
      get: () => (this.#watchdog.count('steps') ? this.#activeMutant : undefined),
    })
  }

  capabilities() {
    return { reloadEnvironment: false }
  }

  async dryRun() {
    const bundles = readdirSync('bundles').filter((name) => name.endsWith('.test.js'))
    const first = await this.#run(bundles, () => true)
    if (first.some(hasFailed)) return { status: DryRunStatus.Complete, tests: first }
    const unused = new Set(first.filter(isLong).map(({ id }) => id))
    // A test that passes only once in a process cannot be used.
    const second = await this.#run(bundles, (id) => !unused.has(id))
    for (const { id } of second.filter(hasFailed)) unused.add(id)
    const tests = first.filter(({ id }) => !unused.has(id))
    const { mutantCoverage } = this.#stryker
    for (const id of unused) delete mutantCoverage.perTest[id]
    writeFileSync(EFFORTS_FILE, JSON.stringify(tests.map(({ id, effort }) => [id, effort])))
    return { status: DryRunStatus.Complete, tests, mutantCoverage }
  }

  /** @param {{ activeMutant: { id: string }, testFilter: string[] }} options */
  async mutantRun({ activeMutant, testFilter }) {
    this.#efforts ??= new Map(JSON.parse(readFileSync(EFFORTS_FILE, 'utf8')))
    this.#activeMutant = activeMutant.id
    // Neighbouring mutants are often detected by the same test.
    const failure =
      (await this.#firstFailure(testFilter.filter((id) => id === this.#lastDetector))) ??
      (await this.#firstFailure(testFilter.filter((id) => id !== this.#lastDetector)))
    this.#activeMutant = undefined
    if (failure === undefined) {
      return { status: MutantRunStatus.Survived, nrOfTests: testFilter.length }
    }
    if ((await this.#firstFailure([failure.id])) !== undefined) {
      // An earlier test has left something behind. Stryker tests the mutant again in a new process.
      console.error(`"${failure.name}" also fails without the mutant.`)
      process.exit(1)
    }
    this.#lastDetector = failure.id
    const failureMessage = `${failure.failureMessage} (${failure.name})`
    return { status: MutantRunStatus.Killed, killedBy: [failure.id], failureMessage, nrOfTests: 1 }
  }

  /** @param {string[]} ids */
  async #firstFailure(ids) {
    const selected = new Set(ids)
    for (const bundle of new Set(ids.map(bundleOf).sort())) {
      const results = await this.#run(
        [bundle],
        (id, done) => selected.has(id) && !done.some(hasFailed),
      )
      if (results.some(hasFailed)) return results.find(hasFailed)
    }
    return undefined
  }

  /**
   * @param {string[]} bundles
   * @param {(id: string, done: TestResult[]) => boolean} isSelected
   */
  async #run(bundles, isSelected) {
    /** @type {TestResult[]} */
    const results = []
    for (const bundle of bundles) {
      const idOf = (test) => `${bundle}#${test.id}`
      const [file] = await startTests([resolve('bundles', bundle)], {
        config: VITEST_CONFIG,
        importFile: (path) => import(`${pathToFileURL(path).href}?${this.#imports++}`),
        onBeforeRunTask: (test) => {
          if (SKIPPED_TESTS.has(test.name) || !isSelected(idOf(test), results)) test.mode = 'skip'
          else this.#stryker.currentTestId = idOf(test)
          // A process logs each warning about its set-up only once.
          globalThis[Symbol.for('holdfast.warnings')]?.clear()
        },
        runTask: (test) =>
          this.#watchdog.run(TestRunner.getTestFn(test), this.#efforts?.get(idOf(test))),
        onAfterRunTask: (test) => {
          this.#stryker.currentTestId = undefined
          const { state, duration = 0, errors } = test.result
          results.push({
            id: idOf(test),
            name: test.name,
            status: state === 'fail' ? TestStatus.Failed : TestStatus.Success,
            timeSpentMs: duration,
            effort: { ...this.#watchdog.effort },
            failureMessage: errors?.[0].message?.slice(0, 200),
          })
        },
      })
      vi.restoreAllMocks()
      const [error] = file.result?.errors ?? []
      if (error !== undefined) throw new Error(`${bundle} failed outside a test: ${error.message}`)
    }
    return results
  }
}

export const strykerPlugins = [
  declareClassPlugin(PluginKind.TestRunner, 'in-process', InProcessRunner),
]
