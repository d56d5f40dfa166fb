import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { readmeCall, readmeConnection } from '../../../docs/readme-code.ts'
import { codeOf } from '../../../support/docs/blocks.mjs'
import { Program } from '../../../support/processes/program.ts'
import type { Ledger } from './ledger.ts'
import type { Site } from './sites.ts'

/** The README's code, without an edit. */
function service(): string {
  return `
import { charge, consume, receiveOrders, sendReport } from '${new URL('application.ts', import.meta.url).href}'
${readmeConnection('process.env.HOLDFAST_URL')}
${codeOf('readmeSchedule')}
receiveOrders(async (order) => {
  const [key, callProvider] = ['payment:' + order.id, () => charge(order)]
  return ${readmeCall('.once(')}
})
${readmeCall('.lead(')}`
}

/** The processes of a service that has the package in `library` installed. */
export class Replicas implements AsyncDisposable {
  readonly #programs: Program[] = []
  readonly #script: string
  readonly #environment: NodeJS.ProcessEnv
  readonly #ledger: Ledger

  constructor(folder: string, library: string, site: Site, ledger: Ledger) {
    this.#script = `${folder}/service.mjs`
    this.#environment = { LEDGER: folder, HOLDFAST_URL: site.url, DATABASE_URL: site.databaseUrl }
    this.#ledger = ledger
    mkdirSync(`${folder}/node_modules`)
    symlinkSync(library, `${folder}/node_modules/holdfast`)
    writeFileSync(this.#script, service())
  }

  /** What each process has printed. */
  get output(): string[] {
    return this.#programs.flatMap(({ child, lines }) =>
      lines.map((line) => `${child.pid}: ${line}`),
    )
  }

  /** Returns the PID. */
  start(): number {
    const program = new Program(this.#script, [], this.#environment)
    const { child } = program
    const replica = child.pid!
    this.#programs.push(program)
    child.on('exit', () =>
      this.#ledger.write({ type: child.killed ? 'killed' : 'exited', replica }),
    )
    return replica
  }

  async kill(pid: number): Promise<void> {
    await this.#programs.find(({ child }) => child.pid === pid)?.end('SIGKILL')
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#programs.map((program) => program.end('SIGKILL')))
  }
}
