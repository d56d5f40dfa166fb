import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { connect } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { COMMAND_SPECS } from '../../src/cli/specs/index.ts'
import { commandPrefix, isInstalled, unpacked } from '../support/servers/unpacked.ts'
import { CliSandbox, main, type Run, until } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

/** The command line that starts a shell, which need not be installed. */
function start(shell: 'zsh' | 'fish'): string {
  return isInstalled(shell) ? shell : `${commandPrefix(unpacked(shell))} ${shell}`
}

/** Names that shells have to quote. */
const NAMES = ['report daily', 'report:c d', "it's $5", 'say "hi"', 'solo']

/** Holds every lock in NAMES for the rest of the test. */
async function holdAll(): Promise<void> {
  const once = async (name: string): Promise<void> => {
    const run = sandbox.holdfast(['run', '--min-hold', '1h', name, '--', 'true'])
    const { code, err } = await run.end()
    expect(code, err).toBe(0)
  }
  await Promise.all(NAMES.map(once))
}

/** Records two jobs of the family `mail daily`. */
async function recordFamily(): Promise<void> {
  await using holdfast = await connect(`sqlite:${sandbox.state}/holdfast/locks.db`)
  const list = () => ['a:1', 'b'].map((id) => ({ id, cron: '0 0 0 1 1 * 2999' }))
  const family = scheduleEach(holdfast, 'mail daily', { list }, () => {})
  await until(async () => (await holdfast.jobs({ prefix: 'mail' })).length === 2, { what: 'rows' })
  await family.stop()
}

/** A shell function that lists names with the real CLI, and prints the arguments of other calls. */
const PRINT_ARGUMENTS = `holdfast() {
  case $1 in
    list | jobs | completion) "${process.execPath}" "${main}" "$@" ;;
    *) printf 'got '; printf '<%s>' "$@"; echo ;;
  esac
}`

/** Types a line with tabs at the prompt, and returns the arguments that the shell completed. */
async function typed(shell: Run, keys: string): Promise<string> {
  // Until the prompt appears, the terminal would handle the keys instead of the shell.
  await until(() => strip(shell.out).endsWith('> '), { what: 'the prompt' })
  const before = shell.out.length
  shell.type(`${keys}\n`)
  const answer = /^got (.*?)\r?$/m
  return await until(() => answer.exec(strip(shell.out.slice(before)))?.[1], {
    what: `the answer to ${keys}`,
  })
}

/** Removes cursor movement and colour sequences. */
function strip(text: string): string {
  return text.replace(/(?:\p{Cc}(?<![\r\n]))(?:\[[?>]?[\d;]*[a-zA-Z]|[=>])?/gu, '')
}

describe('completion for bash', () => {
  it('completes subcommands, options, lock names and the wrapped command', async () => {
    await holdAll()
    await sandbox.holdfast(['run', '--cron', '@yearly', 'backup', '--', 'true']).end()
    await recordFamily()
    const { out } = await sandbox.runInProcess(['completion', 'bash'])
    const script = `${out}
      ${PRINT_ARGUMENTS}
      try() { COMP_WORDS=(holdfast "$@"); COMP_CWORD=$#; _holdfast; echo "\${COMPREPLY[*]}"; }
      try el; try run --non; try show 'report\\ '; try completion f; try run x -- ech
      try run --wait ''; try jobs ''; try jobs --pause b; try jobs --defer-family ''
      # As bash breaks it: a word ends at a colon.
      COMP_LINE='holdfast show report:c'; try show report : c
      COMP_LINE='holdfast show report:'; try show report :
      COMP_LINE='holdfast run report:c --non'; try run report : c --non
      COMP_LINE='holdfast show report:c '; try show report : c ''`
    writeFileSync(sandbox.file('try.sh'), script)
    const tried = await sandbox.run('bash', ['--norc', sandbox.file('try.sh')]).end()
    expect(tried.err).toBe('')
    expect(tried.out.split('\n')).toEqual([
      'elect',
      '--nonblock',
      'report\\ daily',
      'fish',
      expect.stringMatching(/\becho\b/),
      '',
      'backup mail\\ daily:a:1 mail\\ daily:b',
      'backup',
      'mail\\ daily',
      'c\\ d',
      'c\\ d',
      '--nonblock',
      '',
      '',
    ])
  })

  it('does not spawn a process per lock name', { tags: ['linux'] }, async () => {
    const { out } = await sandbox.runInProcess(['completion', 'bash'])
    // The last field of /proc/loadavg is the most recently assigned PID.
    const script = `${out}
      holdfast() { seq -f 'job %.0f' 5000; }
      read -r _ _ _ _ before </proc/loadavg
      for cur in job '"job'; do COMPREPLY=(); _holdfast_names "$cur"; echo "\${#COMPREPLY[@]}"; done
      read -r _ _ _ _ after </proc/loadavg; echo $((after - before < 5000))`
    writeFileSync(sandbox.file('many.sh'), script)
    const tried = await sandbox.run('bash', ['--norc', sandbox.file('many.sh')]).end()
    expect(tried).toMatchObject({ err: '', out: '5000\n5000\n1\n' })
  })

  it('quotes completed lock names for the shell', { tags: ['linux'] }, async () => {
    await holdAll()
    writeFileSync(
      sandbox.file('rc'),
      `PS1='> '; bind 'set enable-bracketed-paste off'; bind 'set bell-style none'
      ${PRINT_ARGUMENTS}
      source <(holdfast completion bash); echo ready`,
    )
    const shell = sandbox.terminal(`bash --rcfile "${sandbox.file('rc')}" -i`)
    await until(() => shell.out.includes('ready'), { what: 'the shell' })
    for (const [keys, got] of [
      ['holdfast show "report d\t', '<show><report daily>'],
      ["holdfast show 'report:\t", '<show><report:c d>'],
      ['holdfast show "it\t', "<show><it's $5>"],
      ['holdfast show "sa\t', '<show><say "hi">'],
      ["holdfast show 'sa\t", '<show><say "hi">'],
      ['holdfast show report:\t', '<show><report:c d>'],
      ['holdfast show it\t', "<show><it's $5>"],
      ["holdfast run 'report daily' --nonb\t", '<run><report daily><--nonblock>'],
      ['holdfast run "report d\t-- printen\t', '<run><report daily><--><printenv>'],
    ] as const) {
      expect({ keys, got: await typed(shell, keys) }).toEqual({ keys, got })
    }
    shell.type('exit\n')
    await shell.end()
  })
})

describe('completion for zsh', { tags: ['zsh', 'linux'] }, () => {
  it('quotes completed lock names, and completes the arguments after them', async () => {
    await holdAll()
    await recordFamily()
    writeFileSync(
      sandbox.file('.zshrc'),
      `PS1='> '; unsetopt beep zle_bracketed_paste; unset zle_bracketed_paste
      bindkey -e; autoload -Uz compinit; compinit -u -D
      ${PRINT_ARGUMENTS}
      source <(holdfast completion zsh); echo ready`,
    )
    const shell = sandbox.terminal(`${start('zsh')} -d -i`, { ZDOTDIR: sandbox.folder })
    await until(() => shell.out.includes('ready'), { what: 'the shell' })
    for (const [keys, got] of [
      ['holdfast el\t', '<elect>'],
      ['holdfast show sol\t', '<show><solo>'],
      ['holdfast show "report d\t', '<show><report daily>'],
      ['holdfast show report:\t', '<show><report:c d>'],
      ['holdfast run solo --nonb\t', '<run><solo><--nonblock>'],
      ['holdfast run solo --label x --capac\t', '<run><solo><--label><x><--capacity>'],
      ['holdfast run -n solo -- printen\t', '<run><-n><solo><--><printenv>'],
      ['holdfast run solo -- ls --almost\t', '<run><solo><--><ls><--almost-all>'],
      // Ctrl-A and Ctrl-F put an x before "jobs", so that the line is printed instead of run.
      [
        `holdfast jobs --retry-family \t\x01${'\x06'.repeat(9)}x`,
        '<xjobs><--retry-family><mail daily>',
      ],
    ] as const) {
      expect({ keys, got: await typed(shell, keys) }).toEqual({ keys, got })
    }
    shell.type('exit\n')
    await shell.end()
  })
})

describe('completion for fish', { tags: ['fish'] }, () => {
  it('completes subcommands, options, lock names and the wrapped command', async () => {
    await holdAll()
    await recordFamily()
    const asked = [
      'el',
      'show so',
      'show "report d',
      'run solo --nonb',
      'run --label x so',
      'run solo so',
      'run solo -- printen',
      'run -n --label x solo -- ls --almost',
      'run solo -- ls --nonb',
      'completion f',
      'jobs --resume-family ',
    ]
    const script = `function holdfast; "${process.execPath}" "${main}" $argv; end
      holdfast completion fish | source
      ${asked.map((line) => `echo (complete -C 'holdfast ${line}' | cut -f 1)`).join('\n')}`
    writeFileSync(sandbox.file('try.fish'), script)
    const tried = await sandbox.run('bash', ['-c', `${start('fish')} try.fish`]).end()
    expect(tried.err).toBe('')
    expect(tried.out.split('\n')).toEqual([
      'elect',
      'solo',
      'report daily',
      '--nonblock',
      'solo',
      '',
      'printenv',
      '--almost-all',
      '',
      'fish',
      'mail daily',
      '',
    ])
  })
})

describe('completion', () => {
  it.each(['zsh', 'fish'] as const)(
    'for %s is a valid script that covers every command and option',
    { tags: ['zsh', 'fish'] },
    async (shell) => {
      const { code, out } = await sandbox.runInProcess(['completion', shell])
      expect(code).toBe(0)
      for (const { name, options } of COMMAND_SPECS) {
        expect(out).toMatch(new RegExp(`\\b${name}\\b`))
        for (const option of options) expect(out).toContain(option.name)
      }
      writeFileSync(sandbox.file('completions'), out)
      const line = `${start(shell)} -n "${sandbox.file('completions')}"`
      expect(spawnSync('bash', ['-c', line]).stderr.toString()).toBe('')
    },
  )

  it('rejects an unsupported shell', async () => {
    const { code, err } = await sandbox.runInProcess(['completion', 'tcsh'])
    expect({ code, err }).toEqual({
      code: 64,
      err: 'holdfast completion: specify a shell: bash, zsh or fish.\n',
    })
  })
})
