import type { CommandSpec, OptionSpec } from '../../common/spec.ts'

/** The short and long spellings of an option. */
export function optionFlags({ name, short }: OptionSpec): string[] {
  return short === undefined ? [`--${name}`] : [`-${short}`, `--${name}`]
}

export function takesJob({ firstArgument }: CommandSpec, { value }: OptionSpec): boolean {
  return firstArgument === 'job' && value === 'name'
}

export const joinWords = (items: readonly string[]): string => items.join(' ')
