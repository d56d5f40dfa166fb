import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { reaper } from '../../../support/servers/reaper.ts'
import type { Event, Settings } from '../../backlog/history.ts'
import { workerScript } from '../fleet.ts'

/** The processes of a backlog, and their log. */
export class Replicas implements Disposable {
  readonly events: Event[] = []
  readonly #children: ChildProcess[] = []
  readonly #crash = new AbortController()

  /** Aborts if a process exits without having been killed. */
  get crashed(): AbortSignal {
    return this.#crash.signal
  }

  /** Adds a process that waits for `start`. */
  async add(library: string, url: string, tablePath: string): Promise<void> {
    const script = await workerScript('backlog/worker')
    const child = fork(script, [library, url, tablePath], { execArgv: ['--no-warnings'] })
    const replica = this.#children.push(child) - 1
    reaper.watchProcess(child)
    child.on('exit', () => {
      if (child.killed) this.events.push({ type: 'killed', replica, at: Date.now() })
      else this.#crash.abort(new Error(`Replica ${replica} crashed.`))
    })
    await once(child, 'message', { signal: this.crashed })
    child.on('message', (event: Event) => this.events.push({ ...event, replica }))
  }

  start(replica: number, settings: Settings): void {
    this.#children[replica]!.send(settings)
  }

  stop(replica: number): void {
    this.#children[replica]!.send('stop')
  }

  kill(replica: number): void {
    this.#children[replica]!.kill('SIGKILL')
  }

  [Symbol.dispose](): void {
    for (const child of this.#children) child.kill('SIGKILL')
  }
}
