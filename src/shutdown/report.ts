import { loggable } from '../system/loggable.ts'

/** Writes at once, because the process exits before a warning or a logger would. */
export function report(message: string, ...details: unknown[]): void {
  // oxlint-disable-next-line no-console -- See above.
  console.error(`shutDownOnSignal: ${message}`, ...details)
}

/** Reports a failed step, and lets the shutdown continue. */
export async function attempt(what: string, step: () => unknown): Promise<void> {
  try {
    await step()
  } catch (error) {
    report(`${what} failed.`, loggable(error))
    process.exitCode ||= 1
  }
}
