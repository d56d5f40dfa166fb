import { machineMs } from '../../../../system/monotonic.ts'
import { redactSecrets } from '../../../common/errors/secret.ts'
import { FencedStore } from './fenced-store.ts'
import type { DemoEvent, EventData, SceneConfig, WorkerMessage } from './protocol.ts'
import { ReorderBuffer } from './reorder-buffer.ts'
import { SceneState } from './state.ts'
import { type Summary, summarize } from './summary.ts'
import { forkWorker, type WorkerProcess } from './worker-process.ts'

export interface Reporter {
  start(config: SceneConfig): void
  /** Called for every frame, with the new events. `state` already includes them. */
  update(events: readonly DemoEvent[], state: SceneState): void
  finish(summary: Summary, state: SceneState): void
}

const FRAME_MS = 50
const REORDER_DELAY_MS = 40
const SHUTDOWN_GRACE_MS = 3000
/** On a machine with few cores, more would only slow each other down. */
const MAX_CONCURRENT_STARTS = 6

/** Runs one scene: starts the workers, turns their messages into events, and stages the crash. */
export class Coordinator {
  readonly #config: SceneConfig
  readonly #reporter: Reporter
  readonly #signal: AbortSignal
  readonly #state: SceneState
  readonly #buffer = new ReorderBuffer<DemoEvent>()
  readonly #store = new FencedStore()
  readonly #workers: WorkerProcess[] = []
  /** Workers whose acquire has ended. Unlike `#state`, this is not delayed by the buffer. */
  readonly #outcomes = new Map<WorkerProcess, 'holding' | 'finished'>()
  #startAtMs = Infinity
  #victim: WorkerProcess | undefined
  #delayedFence: number | undefined
  #deadHolder: { name: string; atMs: number } | undefined

  constructor(config: SceneConfig, reporter: Reporter, signal: AbortSignal) {
    this.#config = config
    this.#reporter = reporter
    this.#signal = signal
    this.#state = new SceneState(config.processes)
  }

  async run(workerFile: string): Promise<Summary> {
    this.#reporter.start(this.#config)
    const frames = setInterval(() => this.#flush(machineMs()), FRAME_MS)
    const killAll = (): void => this.#workers.forEach((worker) => worker.kill())
    process.on('exit', killAll)
    this.#signal.addEventListener('abort', () => {
      for (const worker of this.#workers) worker.send({ type: 'stop' })
      setTimeout(killAll, SHUTDOWN_GRACE_MS).unref()
    })
    try {
      await this.#startWorkers(workerFile)
      await Promise.all(this.#workers.map((worker) => worker.closed))
    } finally {
      clearInterval(frames)
      process.off('exit', killAll)
      killAll()
    }
    this.#flush(Infinity)
    const durationMs = Math.max(0, machineMs() - this.#startAtMs)
    const summary = summarize(this.#config, this.#state, durationMs, this.#signal.aborted)
    this.#reporter.finish(summary, this.#state)
    return summary
  }

  async #startWorkers(file: string): Promise<void> {
    for (const { name } of this.#state.workers) {
      await this.#workers.at(-MAX_CONCURRENT_STARTS)?.ready
      if (this.#signal.aborted) return
      const worker = forkWorker(file, name, {
        onMessage: (message, atMs) => this.#onMessage(worker, message, atMs),
        onExit: (reason, atMs) => this.#onExit(worker, reason, atMs),
      })
      this.#workers.push(worker)
      worker.send({ type: 'connect', name, config: this.#config })
    }
    await Promise.all(this.#workers.map((worker) => worker.ready))
    if (this.#signal.aborted) return
    // Allow time for the command to reach every worker, so that they start together.
    this.#startAtMs = machineMs() + 30 + 3 * this.#workers.length
    for (const worker of this.#workers) worker.send({ type: 'start', atMs: this.#startAtMs })
  }

  #onMessage(worker: WorkerProcess, data: WorkerMessage, atMs: number): void {
    if (data.type === 'ready') return
    if (data.type === 'writes') return this.#onWrite(worker, data.fence, atMs)
    if ('message' in data) data.message = redactSecrets(data.message, this.#config.backend.url)
    this.#emit(worker, atMs, data)
    if (data.type === 'acquires') {
      this.#state.namesByIdentity.set(data.value, worker.name)
      this.#setOutcome(worker, 'holding')
      if (this.#deadHolder === undefined) return
      const afterMs = atMs - this.#deadHolder.atMs
      this.#emit(worker, atMs, { type: 'succeeds', dead: this.#deadHolder.name, afterMs })
      this.#deadHolder = undefined
    } else if (['released', 'refused', 'loses', 'fails'].includes(data.type)) {
      this.#setOutcome(worker, 'finished')
    }
  }

  /** Kills the first writer, and delays its write until the next holder has written. */
  #onWrite(worker: WorkerProcess, fence: number, atMs: number): void {
    if (this.#victim === undefined) {
      this.#victim = worker
      this.#delayedFence = fence
      return worker.kill()
    }
    this.#write(worker, fence, atMs)
    worker.send({ type: 'resume' })
    if (this.#delayedFence !== undefined) this.#write(this.#victim, this.#delayedFence, machineMs())
    this.#delayedFence = undefined
  }

  #write(worker: WorkerProcess, fence: number, atMs: number): void {
    const late = worker === this.#victim
    this.#emit(worker, atMs, { type: 'writes', fence, late, ...this.#store.write(fence) })
  }

  #onExit(worker: WorkerProcess, reason: string, atMs: number): void {
    const outcome = this.#outcomes.get(worker)
    const planned = worker === this.#victim
    if (outcome === 'finished' || (this.#signal.aborted && !planned)) return
    if (outcome === 'holding') this.#deadHolder = { name: worker.name, atMs }
    this.#setOutcome(worker, 'finished')
    const signal = redactSecrets(reason, this.#config.backend.url)
    this.#emit(worker, atMs, { type: 'killed', signal, planned })
  }

  #setOutcome(worker: WorkerProcess, outcome: 'holding' | 'finished'): void {
    this.#outcomes.set(worker, outcome)
    // With --try, the winner keeps the lock until all have tried, or a slow worker would win too.
    if (this.#config.scene !== 'try' || this.#outcomes.size < this.#config.processes) return
    for (const [other, status] of this.#outcomes)
      if (status === 'holding') other.send({ type: 'resume' })
  }

  #emit({ name, pid }: WorkerProcess, atMs: number, data: EventData): void {
    const event = { ...data, process: name, pid, atMs: Math.max(0, atMs - this.#startAtMs) }
    this.#buffer.add(event, machineMs() + REORDER_DELAY_MS)
  }

  #flush(nowMs: number): void {
    const events = this.#buffer.drain(nowMs)
    for (const event of events) {
      if (event.type === 'waits' || event.type === 'refused') {
        event.holder = this.#state.holderName(event.holder)
      }
      this.#state.record(event)
    }
    this.#reporter.update(events, this.#state)
  }
}
