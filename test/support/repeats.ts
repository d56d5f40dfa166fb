import { describe, it } from 'vitest'

/** Options that add the tag `full` to a repeat. */
export function fullIf(isRepeat: boolean): { tags: string[] } {
  return { tags: isRepeat ? ['full'] : [] }
}

/** Like `describe.each`, but every case after the first gets the tag `full`. */
export function describeRepeats<T extends string>(
  cases: readonly T[],
  title: string,
  declare: (each: T) => void,
): void {
  for (const each of cases) {
    describe(title.replace('%s', each), fullIf(each !== cases[0]), () => declare(each))
  }
}

/** Like `it.each`, but every case after the first gets the tag `full`. */
export function itRepeats<T extends string | number>(
  cases: readonly T[],
  title: string,
  test: (each: T) => Promise<void>,
): void {
  for (const each of cases) {
    it(title.replace('%s', `${each}`), fullIf(each !== cases[0]), () => test(each))
  }
}
