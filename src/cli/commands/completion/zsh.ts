import { COMMAND_SPECS } from '../../specs/index.ts'
import { EXTRACT_FAMILIES, joinWords, optionFlags, takesFamily, takesJob } from './options.ts'

/** Escapes text for a single-quoted `_arguments` spec. */
function escapeZsh(text: string): string {
  return text.replace(/[[\]:\\]/g, '\\$&').replaceAll("'", "'\\''")
}

export function zsh(): string {
  const cases = COMMAND_SPECS.map((spec) => {
    const options = spec.options.map((option) => {
      const text = `[${escapeZsh(option.text)}]`
      const families = takesFamily(option) ? '_holdfast_families' : ''
      const action = takesJob(spec, option) ? '_holdfast_jobs' : families
      const value = option.value === undefined ? '' : `:${escapeZsh(option.value)}:${action}`
      const [short, long = short] = optionFlags(option)
      const flags = short === long ? `'${long}` : `'(${short} ${long})'{${short},${long}}'`
      return `        ${flags}${text}${value}' \\`
    })
    const first =
      typeof spec.firstArgument === 'string'
        ? [`        '1:${spec.firstArgument}:_holdfast_${spec.firstArgument}s' \\`]
        : spec.firstArgument === undefined
          ? []
          : [`        '1:shell:(${joinWords(spec.firstArgument)})' \\`]
    const rest = spec.takesCommand ? ['        "${after[@]}" \\'] : []
    return [
      `      ${spec.name})`,
      `        _arguments -S \\`,
      ...options,
      ...first,
      ...rest,
      '        ;;',
    ].join('\n')
  })
  const commands = COMMAND_SPECS.map(({ name, summary }) => `    '${name}:${escapeZsh(summary)}'`)
  return `#compdef holdfast
# zsh completion of holdfast: source <(holdfast completion zsh)
_holdfast_locks() {
  local -a locks
  locks=("\${(@f)$(holdfast list --names 2>/dev/null)}")
  compadd -a locks
}
_holdfast_jobs() {
  local -a names
  names=("\${(@f)$(holdfast jobs --names 2>/dev/null)}")
  compadd -a names
}
_holdfast_families() {
  local -a names
  names=(\${(f)"$(holdfast jobs --json 2>/dev/null | ${EXTRACT_FAMILIES})"})
  compadd -a names
}
_holdfast() {
  # The name "commands" is reserved by zsh.
  local -a verbs
  verbs=(
${commands.join('\n')}
  )
  local state line
  _arguments -C '(- *)'{-h,--help}'[Show the help.]' '(- *)'{-v,--version}'[Show the version.]' \\
    '1:command:->command' '*::argument:->argument'
  case $state in
    command) _describe command verbs ;;
    argument)
      local -a after
      # Complete a command only after --, since options may still come before it.
      if [ "\${words[(i)--]}" -lt "$CURRENT" ]; then after=('*::: :_normal'); fi
      case $line[1] in
${cases.join('\n')}
      esac ;;
  esac
}
if [ "$funcstack[1]" = _holdfast ]; then _holdfast "$@"; else compdef _holdfast holdfast; fi
`
}
