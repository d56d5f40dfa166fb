import type { OptionSpec } from '../../common/spec.ts'

/** The short and long spellings of an option. */
export function optionFlags({ name, short }: OptionSpec): string[] {
  return short === undefined ? [`--${name}`] : [`-${short}`, `--${name}`]
}

export const joinWords = (items: readonly string[]): string => items.join(' ')
