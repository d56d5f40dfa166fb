import { COMMAND_SPECS } from '../../specs/index.ts'
import { EXTRACT_FAMILIES, joinWords, optionFlags, takesFamily, takesJob } from './options.ts'

/** Escapes text for a single-quoted fish string. */
function escapeFish(text: string): string {
  return text.replace(/[\\']/g, '\\$&')
}

export function fish(): string {
  const names = COMMAND_SPECS.map(({ name }) => name)
  const valueFlags = COMMAND_SPECS.flatMap(({ options }) =>
    options.filter(({ value }) => value !== undefined).flatMap(optionFlags),
  )
  const lines = COMMAND_SPECS.flatMap((spec) => {
    const inCommand = `__fish_seen_subcommand_from ${spec.name}; and not __holdfast_after_dashes`
    const options = spec.options.map((option) => {
      const short = option.short === undefined ? '' : ` -s ${option.short}`
      const families = takesFamily(option) ? " -a '(__holdfast_families)'" : ''
      const names = takesJob(spec, option) ? ` -a '${firstArgumentWords('job')}'` : families
      const value = option.value === undefined ? '' : ` -x${names}`
      const text = escapeFish(option.text)
      return `complete -c holdfast -n '${inCommand}' -l ${option.name}${short}${value} -d '${text}'`
    })
    const needsArgument = `${inCommand}; and not __holdfast_named`
    const first =
      spec.firstArgument === undefined
        ? []
        : [
            `complete -c holdfast -n '${needsArgument}' -a '${firstArgumentWords(spec.firstArgument)}'`,
          ]
    return [
      `complete -c holdfast -n __fish_use_subcommand -a ${spec.name} -d '${escapeFish(spec.summary)}'`,
      ...options,
      ...first,
    ]
  })
  return `# fish completion of holdfast: holdfast completion fish | source
function __holdfast_after_dashes
    contains -- -- (commandline -opc)
end
function __holdfast_command
    set -l words (commandline -opc)
    while test "$words[1]" != --
        set -e words[1]
    end
    set -e words[1]
    complete -C (string join ' ' -- (string escape -- $words) (commandline -ct) | string collect)
end
function __holdfast_families
    holdfast jobs --json 2>/dev/null | ${EXTRACT_FAMILIES}
end
function __holdfast_named
    set -l value no
    for word in (commandline -opc)[3..]
        if test $value = yes
            set value no
        else if contains -- $word ${joinWords([...new Set(valueFlags)])}
            set value yes
        else if not string match -q -- '-*' $word
            return 0
        end
    end
    return 1
end
complete -c holdfast -f
complete -c holdfast -n 'not __fish_seen_subcommand_from ${joinWords(names)}' -s h -l help -d 'Show the help.'
complete -c holdfast -n 'not __fish_seen_subcommand_from ${joinWords(names)}' -s v -l version -d 'Show the version.'
complete -c holdfast -n __holdfast_after_dashes -x -a '(__holdfast_command)'
${lines.join('\n')}
`
}

function firstArgumentWords(firstArgument: 'lock' | 'job' | readonly string[]): string {
  if (typeof firstArgument !== 'string') return joinWords(firstArgument)
  return `(holdfast ${firstArgument === 'job' ? 'jobs' : 'list'} --names 2>/dev/null)`
}
