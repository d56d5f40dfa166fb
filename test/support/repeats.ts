import { describe } from 'vitest'

/** Like `describe.each`, but every case after the first gets the tag `full`. */
export function describeRepeats<T extends string>(
  cases: readonly T[],
  title: string,
  declare: (each: T) => void,
): void {
  for (const each of cases) {
    const options = each === cases[0] ? {} : { tags: ['full'] }
    describe(title.replace('%s', each), options, () => declare(each))
  }
}
