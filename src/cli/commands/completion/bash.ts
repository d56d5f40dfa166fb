import type { CommandSpec } from '../../common/arguments/spec.ts'
import { COMMAND_SPECS } from '../../specs/index.ts'
import { EXTRACT_FAMILIES, joinWords, optionFlags, takesFamily, takesJob } from './options.ts'

/** There may be thousands of locks, so this avoids a subprocess or `read` per name. */
const COMPLETE_LOCK_NAMES = `_holdfast_names() {
  local cur=$1 word quote='' bare glob=1 colon='' IFS=$'\\n'
  local -a found=()
  # After an opening quote, bash replaces the rest of the word and adds the closing quote.
  case $cur in [\\"\\']*) quote=\${cur:0:1} cur=\${cur:1} ;; esac
  [ "$quote" = "'" ] && bare=$cur || bare=\${cur//\\\\/}
  case $cur in *:*) [[ $COMP_WORDBREAKS != *:* ]] || colon=\${cur%:*}: ;; esac
  case $- in *f*) glob=0 ;; esac
  set -f
  if [ "\${2-}" = families ]; then
    for word in $(holdfast jobs --json -- "$bare" 2>/dev/null | ${EXTRACT_FAMILIES}); do
      [[ $word != "$bare"* ]] || found+=("$word")
    done
  else
    found=($(holdfast "\${2:-list}" --names -- "$bare" 2>/dev/null))
  fi
  [ -n "$quote" ] || [ "\${#found[@]}" = 0 ] || COMPREPLY=($(printf '%q\\n' "\${found[@]}"))
  [ "$glob" = 0 ] || set +f
  if [ -z "$quote" ]; then
    [ -z "$colon" ] || COMPREPLY=("\${COMPREPLY[@]#"$colon"}")
    return
  fi
  for word in "\${found[@]}"; do
    if [ "$quote" = "'" ]; then
      [[ $word != *"'"* ]] || continue
    elif [[ $word == *[\\"\\\\\\$\\\`]* ]]; then
      word=\${word//\\\\/\\\\\\\\} word=\${word//'"'/'\\"'}
      word=\${word//'$'/'\\$'} word=\${word//'\`'/'\\\`'}
      # Bash omits the closing quote if the name itself ends with one.
      [[ $word != *'"' ]] || word+='"'
    fi
    COMPREPLY+=("$word")
  done
}`

export function bash(): string {
  const cases = COMMAND_SPECS.map((spec) => {
    const flags = joinWords(spec.options.map(({ name }) => `--${name}`))
    const valueFlags = spec.options.filter(({ value }) => value !== undefined).flatMap(optionFlags)
    const jobFlags = spec.options.filter((option) => takesJob(spec, option)).flatMap(optionFlags)
    const familyFlags = spec.options.filter(takesFamily).flatMap(optionFlags)
    return `    ${spec.name}) naming=' ${joinWords(jobFlags)} ' families=' ${joinWords(familyFlags)} ' flags='${flags}' taking=' ${joinWords(valueFlags)} ' first='${firstArgumentWords(spec)}' ;;`
  })
  return `# bash completion of holdfast: source <(holdfast completion bash)
${COMPLETE_LOCK_NAMES}
_holdfast() {
  local cur=\${COMP_WORDS[COMP_CWORD]} prev=\${COMP_WORDS[COMP_CWORD-1]} word i
  local command=\${COMP_WORDS[1]} flags='' naming='' families='' taking='' first='' names=0
  local -a words=()
  COMPREPLY=()
  if [ "$COMP_CWORD" -eq 1 ]; then
    COMPREPLY=($(compgen -W '${joinWords(COMMAND_SPECS.map(({ name }) => name))} --help --version' -- "$cur"))
    return
  fi
  # Complete everything after -- as a separate command.
  for ((i = 2; i < COMP_CWORD; i++)); do
    if [ "\${COMP_WORDS[i]}" = -- ]; then
      if declare -F _command_offset >/dev/null; then _command_offset $((i + 1))
      elif [ "$COMP_CWORD" -eq $((i + 1)) ]; then COMPREPLY=($(compgen -c -- "$cur"))
      else COMPREPLY=($(compgen -f -- "$cur"))
      fi
      return
    fi
  done
  case $command in
${cases.join('\n')}
  esac
  # Bash splits words at colons, which are common in lock names, so rejoin them.
  local rest=\${COMP_LINE-} gap
  for ((i = 0; i <= COMP_CWORD; i++)); do
    word=\${COMP_WORDS[i]} gap=\${rest%%[![:space:]]*}
    rest=\${rest#"$gap"} rest=\${rest#"$word"}
    if [ -n "$gap" ] || [ "$i" -eq 0 ] || [ -z "\${COMP_LINE-}" ]
    then words+=("$word")
    else words[\${#words[@]}-1]+=$word
    fi
  done
  cur=\${words[\${#words[@]}-1]} prev=\${words[\${#words[@]}-2]}
  case $naming in *" $prev "*) _holdfast_names "$cur" jobs; return ;; esac
  case $families in *" $prev "*) _holdfast_names "$cur" families; return ;; esac
  case $taking in *" $prev "*) return ;; esac
  if [[ $cur == -* ]]; then
    COMPREPLY=($(compgen -W "$flags" -- "$cur"))
    return
  fi
  for ((i = 2; i < \${#words[@]} - 1; i++)); do
    case \${words[i]} in
      -*) case $taking in *" \${words[i]} "*) i=$((i + 1)) ;; esac ;;
      *) names=1 ;;
    esac
  done
  [ "$names" = 0 ] || return
  if [ "$first" = lock ]; then
    _holdfast_names "$cur"
  elif [ "$first" = job ]; then
    _holdfast_names "$cur" jobs
  else
    COMPREPLY=($(compgen -W "$first" -- "$cur"))
  fi
}
complete -F _holdfast holdfast
`
}

function firstArgumentWords({ firstArgument }: CommandSpec): string {
  return typeof firstArgument === 'string' ? firstArgument : joinWords(firstArgument ?? [])
}
