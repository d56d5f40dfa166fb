/** The types of `schedule/timing/ticks.ts` lead into the core, which is not bundled but calls this. */
interface ErrorConstructor {
  captureStackTrace(target: object, above?: unknown): void
}
