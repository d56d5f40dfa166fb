import { type ChildProcess, spawn } from 'node:child_process'
import type { Socket } from 'node:net'
import { fileURLToPath } from 'node:url'
import { machineMs } from '../../system/monotonic.ts'
import { findShell } from './process/shell.ts'
import type { Root } from './process/tree.ts'

const STOPPER = fileURLToPath(new URL('./stopper.js', import.meta.url))
const SCRIPT = fileURLToPath(new URL('./guardian.sh', import.meta.url))

export interface Guarding {
  readonly holder: string
  readonly lock: string
  readonly graceMs: number
  /** Whether it tells what it does as JSON. */
  readonly json: boolean
}

/**
 * A small shell in a session of its own. It stops the command when this process ends without
 * having said so, or does not say in time that the lease was renewed.
 */
export class Guardian {
  readonly #shell: ChildProcess | undefined
  readonly #graceMs: number
  /** When it stops the command, unless it hears something before; by `performance.now()`. */
  #actsAt = Number.POSITIVE_INFINITY

  /** Starts it, before the command: no moment is left in which nobody guards that. */
  constructor({ holder, lock, graceMs, json }: Guarding) {
    this.#graceMs = graceMs
    const shell = findShell()
    if (shell === undefined) return
    const who = [process.execPath, STOPPER, process.pid, holder]
    const facts = [...who, graceMs, lock, json ? 1 : 0].map(String)
    this.#shell = spawn(shell.path, [...shell.flags, SCRIPT, ...facts], {
      detached: true,
      // Not where the command works: the folder may have to be unmounted.
      cwd: '/',
      stdio: ['pipe', 'ignore', 'inherit'],
      // Not the marks of an enclosing run, which would take it for a part of the command.
      env: { PATH: process.env['PATH'] },
    })
    this.#shell.unref()
    // A pipe to a child is a socket, whatever its declared type says; but not on Bun.
    ;(this.#shell.stdin as Partial<Socket> | null)?.unref?.()
    for (const part of [this.#shell, this.#shell.stdin]) part?.on('error', () => {})
  }

  /** Whether there is one. */
  get watches(): boolean {
    return this.#shell?.pid !== undefined
  }

  /** Whether it was not told in time, and so has stopped the command itself. */
  get hasActed(): boolean {
    return performance.now() >= this.#actsAt
  }

  /** Says which process it guards, and whether that leads a group of its own. */
  guard({ pid, start, leads }: Omit<Root, 'holder'>): void {
    this.#tell(`${leads ? 'group' : 'child'} ${pid} ${start}`)
  }

  /**
   * Says that the command has to be stopped unless another word comes within `leftMs`. It waits
   * `spareMs` more for that of a holdfast that stops the command itself; the end stays the same.
   */
  good(leftMs: number, spareMs: number): void {
    this.#actsAt = performance.now() + leftMs + spareMs
    this.#tell(
      `left ${seconds(leftMs + spareMs)} ${Math.round(machineMs() + leftMs + this.#graceMs)}`,
    )
  }

  /** Says that holdfast began to stop the command, and should be done `spareMs` after the grace. */
  stop(spareMs: number): void {
    const killBy = Math.round(machineMs() + this.#graceMs)
    this.#tell(`stop ${seconds(this.#graceMs + spareMs)} ${killBy}`)
  }

  /** Says that nothing is left to guard. */
  dismiss(): void {
    this.#tell('done')
    this.#shell?.stdin?.end()
  }

  #tell(line: string): void {
    this.#shell?.stdin?.write(`${line}\n`)
  }
}

function seconds(ms: number): string {
  return (ms / 1000).toFixed(3)
}
