import type { ErrorCode } from 'holdfast'

/** Counts the errors of a load, so that tolerating an injected fault hides no other failure. */
export class Failures {
  readonly #counts = new Map<string, number>()

  readonly add = (error: unknown): undefined => {
    const kind = (error as { code?: string }).code ?? String(error)
    this.#counts.set(kind, (this.#counts.get(kind) ?? 0) + 1)
  }

  /** The count for each other error code. */
  except(...expected: ErrorCode[]): Record<string, number> {
    return Object.fromEntries(
      [...this.#counts].filter(([kind]) => !expected.includes(kind as ErrorCode)),
    )
  }
}
