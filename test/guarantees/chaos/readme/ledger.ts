/** The files through which a case directs the application, and learns what its functions did. */
import { appendFileSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs'

export type Entry =
  | { readonly type: 'ready' }
  | { readonly type: 'job started'; readonly run: string; readonly tick: number }
  | { readonly type: 'job ended'; readonly run: string }
  /** A leader's function has done some work, and its signal had not aborted. */
  | { readonly type: 'led' | 'leader threw' }
  | { readonly type: 'ordered' | 'charging' | 'held' | 'refused'; readonly order: number }
  | {
      readonly type: 'charged' | 'paid' | 'audited'
      readonly order: number
      readonly receipt: string
    }
  | { readonly type: 'outage' | 'repaired' }
  | { readonly type: 'killed' | 'exited'; readonly replica: number }

/** `at` is in milliseconds on the machine's monotonic clock. */
export type Line = Entry & { readonly pid: number; readonly at: number }

/**
 * - `finish`: jobs may return.
 * - `hold`: charges do not return.
 * - `audit`: no more orders arrive, and each earlier one is delivered again.
 */
export type Flag = 'finish' | 'hold' | 'audit'

export const now = (): number => Number(process.hrtime.bigint() / 1_000_000n)

export function linesOf<T extends Line['type']>(
  lines: readonly Line[],
  ...types: T[]
): (Line & { type: T })[] {
  return lines.filter((line): line is Line & { type: T } => types.includes(line.type as T))
}

export class Ledger {
  readonly #folder: string

  constructor(folder: string) {
    this.#folder = folder
  }

  write(entry: Entry): void {
    const line: Line = { ...entry, pid: process.pid, at: now() }
    appendFileSync(`${this.#folder}/ledger`, `${JSON.stringify(line)}\n`)
  }

  read(): Line[] {
    const text = readFileSync(`${this.#folder}/ledger`, { encoding: 'utf8', flag: 'a+' })
    const complete = text.split('\n').slice(0, -1)
    return complete.map((line) => JSON.parse(line) as Line)
  }

  has(flag: Flag): boolean {
    return existsSync(`${this.#folder}/${flag}`)
  }

  set(flag: Flag): void {
    writeFileSync(`${this.#folder}/${flag}`, '')
  }

  clear(flag: Flag): void {
    rmSync(`${this.#folder}/${flag}`)
  }
}
