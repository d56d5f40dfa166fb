import type { CommandSpec, OptionSpec } from '../../common/arguments/spec.ts'

/** The short and long spellings of an option. */
export function optionFlags({ name, short }: OptionSpec): string[] {
  return short === undefined ? [`--${name}`] : [`-${short}`, `--${name}`]
}

export function takesJob({ firstArgument }: CommandSpec, { value }: OptionSpec): boolean {
  return firstArgument === 'job' && value === 'name'
}

export function takesFamily({ value }: OptionSpec): boolean {
  return value === 'family'
}

/** Reads the output of `holdfast jobs --json`. It omits the names that JSON has to escape. */
export const EXTRACT_FAMILIES = `grep -o '"family":"[^"]*"' | grep -v '[\\\\]' | cut -d '"' -f 4 | sort -u`

export const joinWords = (items: readonly string[]): string => items.join(' ')
