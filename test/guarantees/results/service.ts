import { fileURLToPath } from 'node:url'
import { startWorker, type Worker } from '../../support/processes/workers.ts'
import { ROLES, type Role } from './plan.ts'

const script = fileURLToPath(new URL('worker.mjs', import.meta.url))

export interface Outcome {
  readonly result?: string
  readonly error?: string
  /** What the work returned, if the call rejected afterwards. */
  readonly returned?: string
}

interface Report {
  /** The keys whose work returned before its commit. */
  readonly refusedKeys: readonly string[]
  /** How often the unique column prevented a second debit. */
  readonly repeats: number
}

/** Three processes of worker.mjs. */
export class Service implements AsyncDisposable {
  readonly #url: string
  readonly #workers: Promise<Worker>[]
  readonly #killed = new Set<Worker>()
  readonly #reports: Report[] = []

  constructor(url: string) {
    this.#url = url
    this.#workers = ROLES.map(() => this.#start())
  }

  worker(role: Role): Promise<Worker> {
    return this.#workers[ROLES.indexOf(role)] as Promise<Worker>
  }

  /** Gives each process the next role, so that it carries its state into other faults. */
  async rotate(): Promise<void> {
    this.#workers.push(...this.#workers.splice(0, 1))
    await Promise.all(this.#workers)
  }

  /** Only a process that the test has killed may fail to reply. */
  pay(worker: Worker, request: object): Promise<Outcome> {
    return worker.call<Outcome>('pay', request).catch((error: unknown) => {
      if (!this.#killed.has(worker)) throw error
      return { error: 'killed' }
    })
  }

  async killAndReplace(): Promise<void> {
    const worker = await this.worker('killed')
    this.#reports.push(await worker.call<Report>('report'))
    this.#killed.add(worker)
    this.#workers[ROLES.indexOf('killed')] = worker.kill().then(() => this.#start())
  }

  async report(): Promise<Report> {
    const reports = [...this.#reports]
    for (const worker of this.#workers) reports.push(await (await worker).call<Report>('report'))
    return {
      refusedKeys: reports.flatMap(({ refusedKeys }) => refusedKeys),
      repeats: reports.reduce((sum, { repeats }) => sum + repeats, 0),
    }
  }

  #start(): Promise<Worker> {
    return startWorker({ url: this.#url, script })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.allSettled(this.#workers.map(async (worker) => await (await worker).kill()))
  }
}
