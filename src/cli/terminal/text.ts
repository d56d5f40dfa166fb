// `holdfast run` loads this file at startup, so it must not import a library.

export { duration } from '../../core/util/duration.ts'
export { jsonLine, visible } from '../../core/util/printable.ts'

/** A count with its noun: "1 waiter", "3 waiters". */
export function count(n: number, noun: string): string {
  return `${n} ${noun}${n === 1 ? '' : 's'}`
}
