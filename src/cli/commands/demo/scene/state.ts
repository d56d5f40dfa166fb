import type { DemoEvent } from './protocol.ts'

/** The period during which a worker held the lock. */
export interface Interval {
  readonly process: string
  readonly fence: number
  readonly fromMs: number
  readonly toMs: number
  readonly ending: 'released' | 'lost' | 'killed'
}

export interface WorkerState {
  readonly name: string
  phase: 'starting' | 'trying' | 'waiting' | 'running' | 'done' | 'refused' | 'killed' | 'failed'
  /** The number of waiters in front of it. */
  ahead: number
  /** The completed part of its task, from 0 to 1. */
  progress: number
  triedAtMs?: number
  endedAtMs?: number
  grant?: { fence: number; fromMs: number }
  interval?: Interval
}

export type Counts = Record<'granted' | 'refused' | 'completed' | 'killed' | 'failed', number>

/** The state of the scene, derived from its events. */
export class SceneState {
  readonly workers: WorkerState[] = []
  readonly namesByIdentity: Map<string, string> = new Map()
  readonly counts: Counts = { granted: 0, refused: 0, completed: 0, killed: 0, failed: 0 }
  staleWritesRefused = 0

  constructor(processes: number) {
    for (let id = 1; id <= processes; id++) {
      this.workers.push({ name: `P${id}`, phase: 'starting', ahead: 0, progress: 0 })
    }
  }

  get intervals(): Interval[] {
    return this.workers
      .flatMap(({ interval }) => interval ?? [])
      .sort((a, b) => a.fromMs - b.fromMs)
  }

  /** The worker that owns a lease, unless the lease has already ended. */
  holderName(identity = ''): string | undefined {
    const name = this.namesByIdentity.get(identity)
    return this.workers.find((worker) => worker.name === name && !worker.interval)?.name
  }

  record(event: DemoEvent): void {
    const worker = this.workers.find(({ name }) => name === event.process)
    if (worker === undefined) return
    const end = (phase: WorkerState['phase'], ending?: Interval['ending']): void => {
      worker.phase = phase
      worker.endedAtMs ??= event.atMs
      if (worker.grant === undefined || ending === undefined) return
      worker.interval ??= { process: worker.name, ...worker.grant, toMs: event.atMs, ending }
    }
    switch (event.type) {
      case 'tries':
        worker.phase = 'trying'
        worker.triedAtMs = event.atMs
        break
      case 'waits':
        worker.phase = 'waiting'
        worker.ahead = event.ahead
        break
      case 'acquires':
        this.counts.granted++
        if (worker.phase === 'waiting') {
          for (const other of this.workers) if (other.ahead > worker.ahead) other.ahead--
        }
        worker.phase = 'running'
        worker.grant = { fence: event.fence, fromMs: event.atMs }
        break
      case 'executes':
        worker.progress = event.progress
        break
      case 'writes':
        if (!event.accepted) this.staleWritesRefused++
        break
      case 'completes':
        this.counts.completed++
        break
      case 'releases':
        return end(worker.phase === 'running' ? 'done' : worker.phase, 'released')
      case 'refused':
        this.counts.refused++
        return end('refused')
      case 'killed':
        this.counts.killed++
        if (!event.planned) this.counts.failed++
        return end('killed', 'killed')
      case 'loses':
      case 'fails':
        this.counts.failed++
        return end('failed', event.type === 'loses' ? 'lost' : undefined)
      default:
    }
  }
}
