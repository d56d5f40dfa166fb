import type { JobReport } from 'holdfast'
import type { Event, Settings } from './history.ts'
import type { Table } from './table.ts'

/** Two start before the backlog, two join it, and one starts after all of those have stopped. */
export const REPLICAS = 5

/** The replicas, the table and the server that a scenario acts on, whether simulated or real. */
export interface World {
  /** What the replicas have logged so far. */
  readonly events: readonly Event[]
  /** See `History`. */
  readonly slackMs: number
  /** The recovery pause after data loss. */
  readonly pauseMs: number
  now(): number
  sleep(ms: number): Promise<void>
  save(table: Table): void
  start(replica: number, settings: Settings): void
  /** Begins a graceful shutdown. */
  stop(replica: number): void
  kill(replica: number): void
  /** Keeps the data as it is now for `loseData`, which otherwise loses all of it. */
  snapshot(): Promise<void>
  loseData(): Promise<void>
  jobs(): Promise<readonly JobReport[]>
}
