import { randomUUID } from 'node:crypto'
import { chmodSync, copyFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { readProcStat } from '../../../src/system/proc.ts'
import { publicNode } from '../../support/processes/public-node.ts'
import { CliSandbox, isAlive, type Run, read, root, until } from '../support.ts'

const main = join(process.env['HOLDFAST_TEST_PACKAGE'] ?? root, 'dist/cli/main.js')

export interface StartOptions {
  readonly place?: 'service' | 'terminal' | 'container' | undefined
  readonly env?: NodeJS.ProcessEnv
}

interface Message {
  readonly type: string
  readonly message: string
  readonly pids?: number[]
}

/** One test's `holdfast` process, in a folder with the programs `worker`, `pool`, `idle` and `holdfast`. */
export class Job {
  readonly sandbox = new CliSandbox()
  readonly lock = randomUUID()
  run!: Run
  /** Holdfast's process, or PID 1 of its container. */
  pid = 0

  constructor(url: string) {
    const { sandbox } = this
    sandbox.url = url
    onTestFinished(() => sandbox.dispose())
    // The worker may run as another user.
    chmodSync(sandbox.folder, 0o777)
    const node = process.getuid?.() === 0 ? publicNode() : process.execPath
    copyFileSync(new URL('worker.cjs', import.meta.url), sandbox.file('worker.cjs'))
    this.script('worker', `exec "${node}" worker.cjs`)
    copyFileSync(new URL('pool.cjs', import.meta.url), sandbox.file('pool.cjs'))
    this.script('pool', `exec "${node}" pool.cjs`)
    this.script('idle', 'echo $$ > $1.pid; exec sleep 600')
    this.script('holdfast', `exec "${process.execPath}" "${main}" "$@"`)
  }

  /** Atomic, because a running program may delete the file as soon as it appears. */
  write(name: string, text = ''): void {
    const temporary = this.sandbox.file(`${name}.tmp`)
    writeFileSync(temporary, text)
    chmodSync(temporary, 0o755)
    renameSync(temporary, this.sandbox.file(name))
  }

  script(name: string, text: string): void {
    this.write(name, `#!/bin/sh\n${text}\n`)
  }

  /** Starts `holdfast <verb> <lock> <rest>`, and waits for the worker. */
  async start(verb: string, rest: string, options: StartOptions = {}): Promise<void> {
    const { place = 'service', env } = options
    const { sandbox } = this
    const line = `"${process.execPath}" "${main}" ${verb} --json ${this.lock} ${rest}`
    this.script('launch', `echo $$ > holdfast.pid; exec ${line} </dev/null >out 2>err`)
    const namespace = ['--pid', '--fork', '--kill-child', '--mount-proc']
    this.run = {
      service: () => sandbox.run('setsid', ['./launch'], env),
      // Like a login shell, this one survives Ctrl-C and keeps the terminal open.
      terminal: () =>
        sandbox.terminal('trap : INT; ./launch; echo $? > code; while :; do sleep 1; done', env),
      container: () => sandbox.run('setsid', ['unshare', ...namespace, './launch'], env),
    }[place]()
    await this.pidOf('worker')
    this.pid = place === 'container' ? this.childOf(this.run.pid) : await this.pidOf('holdfast')
  }

  async pidOf(name: string): Promise<number> {
    return await until(() => Number(this.sandbox.read(`${name}.pid`)), { what: `the ${name}` })
  }

  /** Holdfast's watchdog and decoy lack the test's environment, so they are not found. */
  childOf(parent: number): number {
    return Number(this.run.processes().find((pid) => readProcStat(pid)?.parentPid === parent))
  }

  get log(): string[] {
    return this.sandbox.read('log').split('\n').slice(0, -1)
  }

  /** The signals that the worker has received. */
  get signals(): string[] {
    return this.sandbox.read('signals').split('\n').slice(0, -1)
  }

  get isWorking(): boolean {
    return this.run.processes().some((pid) => read(`/proc/${pid}/cmdline`).includes('worker.cjs'))
  }

  get messages(): Message[] {
    const lines = this.sandbox.read('err').match(/\{"type".*\n/g) ?? []
    return lines.map((line) => JSON.parse(line) as Message)
  }

  async message(type: string): Promise<Message> {
    const find = () => this.messages.find((message) => message.type === type)
    return await until(find, { what: `the message "${type}"` })
  }

  /** Waits until the worker has made `count` more writes, or has exited. */
  async writes(count: number): Promise<void> {
    const total = this.log.length + count
    await until(() => this.log.length >= total || !this.isWorking, { what: 'writes', everyMs: 50 })
  }

  async exited(): Promise<void> {
    await until(() => !isAlive(this.pid), { what: 'holdfast to exit' })
  }
}
