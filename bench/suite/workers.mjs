import { fork } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { pin } from './cores.mjs'
import { sum } from './statistics.mjs'

/** @import { Resources } from './resources.mjs' */

/** No scenario uses TLS, and loading extra certificates can double Node's startup time. */
export const childEnv = { ...process.env, NODE_EXTRA_CA_CERTS: undefined }

/**
 * Starts a script of bench/worker. `receive` resolves to its next message, or rejects if it exits.
 * @param {Resources} scope
 * @param {string} script
 * @param {object} options Passed to the script.
 */
export function startProcess(scope, script, options) {
  const path = fileURLToPath(new URL(`../worker/${script}`, import.meta.url))
  const child = scope.own(
    fork(path, [JSON.stringify(options)], {
      execArgv: [],
      env: childEnv,
      serialization: 'advanced',
      stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    }),
  )
  let stderr = ''
  /** @type {Error | undefined} */
  let failure
  let pending
  child.stderr.on('data', (chunk) => {
    stderr = `${stderr}${chunk}`.slice(-8000)
  })
  child.on('message', (message) => pending?.resolve(message))
  child.once('close', (code, signal) => {
    failure = new Error(
      `The process of ${options.contender ?? script} exited with ${signal ?? code}.\n${stderr}`,
    )
    pending?.reject(failure)
  })
  const receive = () =>
    new Promise((resolve, reject) => {
      if (failure) reject(failure)
      pending = { resolve, reject }
    })
  return { child, receive }
}

const pinnedBackends = new WeakSet()
let nextGroup = 1000

/** The processes that run one contender. They share lock names only with each other. */
export class Workers {
  #processes
  #backend

  constructor(contender, backend, target, processes) {
    this.contender = contender
    this.target = target
    this.#backend = backend
    this.#processes = processes
  }

  /**
   * @param {Resources} scope
   * @param {import('./backends.mjs').Backend} backend
   * @param {import('../contenders/index.mjs').Contender} contender
   * @param {{ processes?: number, ttlMs?: number }} [options]
   */
  static async start(scope, backend, contender, options) {
    const target = await backend.target()
    const job = {
      contender: contender.name,
      engine: contender.engine,
      prefix: `${nextGroup++}:`,
      processes: 1,
      ...target,
      ...options,
    }
    contender.setUp?.(job)
    const launch = async (index) => {
      const started = startProcess(scope, 'main.mjs', { ...job, index })
      await started.receive()
      return started
    }
    // The first process creates the tables and indexes before the others compete for the CPU.
    const first = await launch(0)
    const others = Array.from({ length: job.processes - 1 }, (_, index) => launch(index + 1))
    const processes = [first, ...(await Promise.all(others))]
    return new Workers(contender, backend, target, processes)
  }

  /** Moves these processes and their servers to separate cores. */
  async pin() {
    if (!this.#backend.pids) return
    // Processes that a server starts later inherit its core.
    if (!pinnedBackends.has(this.#backend)) pin('server', await this.#backend.pids())
    pinnedBackends.add(this.#backend)
    pin(
      'clients',
      this.#processes.map(({ child }) => child.pid),
    )
  }

  /** Undoes the pinning by an earlier scenario on the same server. */
  async unpinServers() {
    if (pinnedBackends.delete(this.#backend)) pin('any', await this.#backend.pids())
  }

  /**
   * Runs a task of bench/worker in every process.
   * @param {string} task
   * @param {object} [options]
   * @returns {Promise<any[]>} Each result, with the task's `ms`, `cpuUs` and `allocatedBytes`.
   */
  run(task, options = {}) {
    return Promise.all(
      this.#processes.map(({ child, receive }) => {
        child.send({ task, options })
        return receive()
      }),
    )
  }

  /**
   * Runs a task that counts its `operations`, and computes their rate and cost.
   * @param {string} task
   * @param {object} options
   */
  async measure(task, options) {
    const usage = async () => (await this.#backend.usage?.(this.contender.sends)) ?? {}
    const before = await usage()
    const reports = await this.run(task, options)
    const after = await usage()
    const operations = sum(reports.map((report) => report.operations))
    return {
      reports,
      operations,
      perSecond: (operations / Math.max(...reports.map(({ ms }) => ms))) * 1000,
      commands: (after.commands - before.commands) / operations,
      serverCpuUs: (after.cpuUs - before.cpuUs) / operations,
      clientCpuUs: sum(reports.map(({ cpuUs }) => cpuUs)) / operations,
      allocatedKb: sum(reports.map(({ allocatedBytes }) => allocatedBytes)) / operations / 1000,
    }
  }
}
