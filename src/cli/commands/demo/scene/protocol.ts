import type { Backend } from '../backend/index.ts'

/** `line`: all workers queue. `try`: each tries once. `crash`: the first holder is killed. */
export type Scene = 'line' | 'try' | 'crash'

export interface SceneConfig {
  readonly scene: Scene
  readonly lock: string
  readonly processes: number
  readonly taskMs: number
  readonly ttlMs: number
  /** The acquire timeout: long enough for every other worker to go first. */
  readonly timeoutMs: number
  readonly backend: Omit<Backend, 'close'>
}

/** From coordinator to worker. The config is not an argument because `ps` would show its URL. */
export type WorkerCommand =
  | { type: 'connect'; name: string; config: SceneConfig }
  | { type: 'start'; atMs: number }
  | { type: 'resume' | 'stop' }

type LockEvent =
  | { type: 'tries' | 'completes' | 'releases' }
  | { type: 'waits'; ahead: number; holder: string | undefined }
  | { type: 'refused'; holder: string | undefined }
  | { type: 'acquires'; value: string; fence: number }
  | { type: 'executes'; progress: number }
  | { type: 'released'; confirmed: boolean }
  | { type: 'loses' | 'fails'; message: string }

/** From worker to coordinator. */
export type WorkerMessage = LockEvent | { type: 'ready' } | { type: 'writes'; fence: number }

export type EventData =
  | LockEvent
  | { type: 'killed'; signal: string; planned: boolean }
  /** The worker acquired the lock `afterMs` after its previous holder died. */
  | { type: 'succeeds'; dead: string; afterMs: number }
  | { type: 'writes'; fence: number; late: boolean; accepted: boolean; largest: number }

/** A line of `--json`, so these names are public. `atMs` counts from the start of the scene. */
export type DemoEvent = EventData & { process: string; pid: number; atMs: number }
