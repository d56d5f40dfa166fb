// @module-tag linux
import { execFileSync } from 'node:child_process'
import { readdirSync, readlinkSync, writeFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { CliSandbox, isAlive, main, type Run, read, until } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

/** A command that runs `before`, writes its PID and then loops forever. */
const loopForever = (before = ''): string => `${before} echo $$ > pid; while :; do sleep 0.05; done`

async function started(run: Run, name = 'pid'): Promise<number> {
  await until(() => sandbox.read(name).endsWith('\n'), { what: `${name} to be written` })
  expect(isAlive(Number(sandbox.read(name)))).toBe(true)
  return run.pid
}

/** Waits until every process of the run has exited, including the watchdog. */
async function nothingLeft(run: Run): Promise<void> {
  await until(() => run.processes().length === 0, { what: 'every process to be gone' })
  await until(() => !isAlive(Number(sandbox.read('pid'))), { what: 'the command to be gone' })
}

async function isFree(name: string): Promise<boolean> {
  return (await sandbox.runInProcess(['show', name])).code === 1
}

describe('signals to holdfast', () => {
  it.each(['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const)(
    '%s is forwarded to the command, which may handle it',
    async (signal) => {
      const trap = `trap 'echo ${signal}; exit 7' ${signal.slice(3)};`
      const run = sandbox.holdfast(['run', 'x', '-c', loopForever(trap)])
      await started(run)
      run.kill(signal)
      expect(await run.end()).toMatchObject({ code: 7, out: `${signal}\n` })
    },
  )

  it('terminate a command that does not handle them, and its children', async () => {
    const run = sandbox.holdfast(['run', 'x', '-c', 'sleep 1000 & echo $$ > pid; wait'])
    await started(run)
    run.kill('SIGTERM')
    expect((await run.end()).code).toBe(143)
    await nothingLeft(run)
    expect(await isFree('x')).toBe(true)
  })

  it('reach the command of a nested holdfast once', async () => {
    const count = `trap 'echo got >> got' TERM; trap 'exit 9' HUP;`
    const inner = [process.execPath, main, 'run', 'x', '-c', loopForever(count)]
    const run = sandbox.holdfast(['run', 'a', '--', ...inner])
    await started(run)
    run.kill('SIGTERM')
    await until(() => sandbox.read('got') !== '', { what: 'the signal to arrive' })
    run.kill('SIGHUP')
    expect((await run.end()).code).toBe(9)
    expect(sandbox.read('got')).toBe('got\n')
  })

  it('do not stop a command that ignores them, or release its lock', async () => {
    const run = sandbox.holdfast(['run', 'x', '-c', loopForever("trap '' TERM;")])
    await started(run)
    run.kill('SIGTERM')
    expect((await sandbox.holdfast(['run', '-n', 'x', '--', 'true']).end()).code).toBe(1)
    expect(isAlive(Number(sandbox.read('pid')))).toBe(true)
    process.kill(Number(sandbox.read('pid')), 'SIGKILL')
    expect((await run.end()).code).toBe(137)
  })

  it('cancel a wait and remove its queue entry', async () => {
    const first = sandbox.holdfast(['run', 'x', '-c', loopForever()])
    await started(first)
    const second = sandbox.holdfast(['run', '-v', 'x', '--', 'touch', 'ran'])
    await until(() => second.err.includes('waiting'), { what: 'the second to wait' })
    second.kill('SIGTERM')
    expect((await second.end()).code).toBe(143)
    const { out } = await sandbox.runInProcess(['show', '--json', 'x'])
    expect(JSON.parse(out)).toMatchObject({ held: true, waiting: 0 })
    expect(sandbox.has('ran')).toBe(false)
  })
})

describe('in a service', { tags: ['linux'] }, () => {
  const SIGNALS = ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2'] as const

  /** Starts a run without a terminal. Its command logs each signal and keeps running. */
  const startSignalLogger = async (): Promise<Run> => {
    writeFileSync(
      sandbox.file('notes.mjs'),
      `import { appendFileSync, writeFileSync } from 'node:fs'
      for (const signal of ${JSON.stringify(SIGNALS)}) {
        process.on(signal, () => appendFileSync('got', signal + '\\n'))
      }
      writeFileSync('pid', process.pid + '\\n')
      setInterval(() => {}, 1000)`,
    )
    const command = ['--grace', '0.2', '--', process.execPath, 'notes.mjs']
    const run = sandbox.run('setsid', [process.execPath, main, 'run', 'x', ...command])
    await started(run)
    // Holdfast also spawns helpers, and sleeps once they are all started.
    await until(() => /^State:\s+S/m.test(stateOf(run.pid)), { what: 'holdfast to rest' })
    return run
  }

  /**
   * Signals like systemd: the main process first, then the others in turn. A new process sends
   * them, because this one has used much CPU time and could be preempted between signals.
   */
  const signalAll = ({ pid: holdfast }: Run, signal: NodeJS.Signals): void => {
    const all = [holdfast, ...childrenOf(holdfast)].join(' ')
    execFileSync('/bin/sh', ['-c', `kill -s ${signal.slice(3)} ${all}`])
  }

  const expectSignals = async (expected: readonly string[]): Promise<void> => {
    const text = expected.map((signal) => `${signal}\n`).join('')
    await until(() => sandbox.read('got').length >= text.length, { what: expected.join() })
    expect(sandbox.read('got')).toBe(text)
  }

  it('a signal reaches the command once, whether sent to every process or only to holdfast', async () => {
    const run = await startSignalLogger()
    const sent: string[] = []
    for (const [at, signal] of SIGNALS.entries()) {
      signalAll(run, signal)
      await expectSignals([...sent, signal])
      // A second signal through holdfast would arrive after any forwarded duplicate.
      const next = SIGNALS[(at + 1) % SIGNALS.length] ?? 'SIGTERM'
      run.kill(next)
      sent.push(signal, next)
      await expectSignals(sent)
    }
    // The watchdog survived all of those signals.
    run.kill('SIGKILL')
    await nothingLeft(run)
  })

  it('a signal to the process group of holdfast reaches the command once', async () => {
    const run = await startSignalLogger()
    process.kill(-run.pid, 'SIGTERM')
    await expectSignals(['SIGTERM'])
    run.kill('SIGHUP')
    await expectSignals(['SIGTERM', 'SIGHUP'])
  })

  it('a SIGKILL of holdfast leaves none of its processes', async () => {
    const run = await startSignalLogger()
    const all = childrenOf(run.pid)
    expect(all).toContain(Number(sandbox.read('pid')))
    run.kill('SIGKILL')
    await until(() => !all.some(isAlive), { what: 'all of them to be gone' })
  })
})

describe('a holdfast that is killed', () => {
  it('has its command and all descendants terminated', async () => {
    // The descendants include a session leader, an orphan and one with an empty environment.
    const line = `setsid sh -c 'trap "" TERM; while :; do sleep 0.05; done' & (sleep 1000 &); (setsid sleep 1000 &)
      env -i sleep 1000 & ${loopForever()}`
    const run = sandbox.holdfast(['run', 'x', '--grace', '0.3', '-c', line])
    await started(run)
    await until(() => run.processes().length >= 6, { what: 'all of them to run' })
    const family = [...run.processes(), ...processesIn(sandbox)]
    run.kill('SIGKILL')
    expect(await run.end()).toMatchObject({ signal: 'SIGKILL' })
    await nothingLeft(run)
    expect(family.filter(isAlive)).toEqual([])
    expect(run.err).toContain(`holdfast (process ${run.pid}) was killed; stopping the command.`)
  })

  it('keeps the lock from the next waiter until its command has exited', async () => {
    // Cleanup processes that the command starts may run during the grace period.
    const trap = `trap 'sh -c "sleep 2; true" && echo gone > gone; exit' TERM;`
    const run = sandbox.holdfast(['run', 'x', '--grace', '4', '-c', loopForever(trap)])
    await started(run)
    const next = sandbox.holdfast(['run', 'x', '--verbose', '--', 'cat', 'gone'])
    await until(() => next.err.includes('waiting'), { what: 'the next to wait' })
    run.kill('SIGKILL')
    expect(await next.end()).toMatchObject({ code: 0, out: 'gone\n' })
  })

  it('lets its command exit cleanly within the grace period', async () => {
    const run = sandbox.holdfast([
      'run',
      'x',
      '-c',
      loopForever("trap 'echo bye > bye; exit' TERM;"),
    ])
    await started(run)
    run.kill('SIGKILL')
    await nothingLeft(run)
    expect(sandbox.read('bye')).toBe('bye\n')
  })

  it('allows the whole grace period, and no more', async () => {
    // One script needs much of the grace period, the other far more. Both record their progress.
    const trap = (turns: number, name: string): string => `trap 'echo term > ${name}.term
      for i in $(seq ${turns}); do sleep 0.1; done; echo done > ${name}.done; exit' TERM
      echo up > ${name}.up; while :; do sleep 0.05; done`
    writeFileSync(sandbox.file('slow.sh'), trap(12, 'slow'))
    writeFileSync(sandbox.file('slower.sh'), trap(200, 'slower'))
    const line = `bash slow.sh & bash slower.sh & ${loopForever("trap '' TERM;")}`
    const run = sandbox.holdfast(['run', 'x', '--grace', '4', '-c', line])
    await started(run)
    await until(() => sandbox.has('slow.up') && sandbox.has('slower.up'), { what: 'both to be up' })
    run.kill('SIGKILL')
    await nothingLeft(run)
    expect(['slow', 'slower'].map((name) => sandbox.has(`${name}.term`))).toEqual([true, true])
    expect(['slow', 'slower'].map((name) => sandbox.has(`${name}.done`))).toEqual([true, false])
  })

  it('kills a command that ignores SIGTERM', async () => {
    const run = sandbox.holdfast([
      'run',
      'x',
      '--grace',
      '0.2',
      '-c',
      loopForever("trap '' TERM INT HUP;"),
    ])
    await started(run)
    run.kill('SIGKILL')
    await nothingLeft(run)
  })
})

describe('a holdfast that is suspended', () => {
  it('has its command stopped before the lease expires, and exits with 79 when resumed', async () => {
    const run = sandbox.holdfast(['run', 'x', '--ttl', '2', '--grace', '0.2', '-c', loopForever()])
    await started(run)
    run.kill('SIGSTOP')
    await until(() => !isAlive(Number(sandbox.read('pid'))), { what: 'the command to be stopped' })
    expect(isAlive(run.pid)).toBe(true)
    run.kill('SIGCONT')
    expect((await run.end()).code).toBe(79)
    expect(run.err).toContain('is no longer renewing the lease; stopping the command.')
  })
})

describe('in a terminal', { tags: ['linux'] }, () => {
  const program = `"${process.execPath}" "${main}"`

  /** Counts interrupts; a shell would run its trap once for two that come together. */
  const writeCounter = (): void => {
    writeFileSync(
      sandbox.file('counts.mjs'),
      `import { appendFileSync, writeFileSync } from 'node:fs'
      process.on('SIGINT', () => appendFileSync('ints', 'INT\\n'))
      process.on('SIGUSR1', () => process.exit(9))
      writeFileSync('pid', process.pid + '\\n')
      setInterval(() => {}, 1000)`,
    )
  }

  it('Ctrl-C reaches the command once', async () => {
    writeCounter()
    const run = sandbox.terminal(`${program} run x -- "${process.execPath}" counts.mjs`)
    await started(run)
    run.type('\u0003')
    await until(() => sandbox.read('ints') !== '', { what: 'the command to be interrupted' })
    // A second signal through holdfast would arrive after any forwarded duplicate.
    const [holdfast] = run.processes().filter((pid) => titleOf(pid).includes('run\0x'))
    process.kill(Number(holdfast), 'SIGUSR1')
    expect((await run.end()).code).toBe(9)
    expect(sandbox.read('ints')).toBe('INT\n')
  })

  it('a SIGINT from kill shortly after Ctrl-C is delivered separately', async () => {
    writeCounter()
    const run = sandbox.terminal(`${program} run x -- "${process.execPath}" counts.mjs`)
    await started(run)
    const [holdfast] = run.processes().filter((pid) => titleOf(pid).includes('run\0x'))
    for (let turn = 1; turn <= 3; turn++) {
      const decoy = decoyOf(Number(holdfast))
      run.type('\u0003')
      const count = 2 * turn
      await until(() => sandbox.read('ints').length >= 4 * (count - 1), { what: 'the Ctrl-C' })
      await until(() => ![undefined, decoy].includes(decoyOf(Number(holdfast))), {
        what: 'the next decoy',
      })
      // A signal within a few hundredths of a second would count as the same one.
      const afterMs = performance.now() + 60
      await until(() => performance.now() > afterMs, { what: 'a moment' })
      process.kill(Number(holdfast), 'SIGINT')
      await until(() => sandbox.read('ints').length >= 4 * count, { what: 'the kill' })
    }
    process.kill(Number(holdfast), 'SIGUSR1')
    expect((await run.end()).code).toBe(9)
    expect(sandbox.read('ints')).toBe('INT\n'.repeat(6))
  })

  it('a signal by kill to holdfast reaches the command once', async () => {
    writeFileSync(
      sandbox.file('counts.mjs'),
      `import { appendFileSync, writeFileSync } from 'node:fs'
      for (const signal of ['SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGTERM', 'SIGUSR2']) {
        process.on(signal, () => appendFileSync('got', signal + '\\n'))
      }
      process.on('SIGUSR1', () => process.exit(9))
      writeFileSync('pid', process.pid + '\\n')
      setInterval(() => {}, 1000)`,
    )
    // Nested runs must not both forward the same signal.
    const run = sandbox.terminal(
      `${program} run a -- ${program} run x -- "${process.execPath}" counts.mjs`,
    )
    await started(run)
    const [outer] = run.processes().filter((pid) => titleOf(pid).includes('run\0a'))
    const sent: string[] = []
    for (const signal of ['SIGINT', 'SIGHUP', 'SIGQUIT', 'SIGTERM', 'SIGUSR2'] as const) {
      process.kill(Number(outer), signal)
      sent.push(`${signal}\n`)
      await until(() => sandbox.read('got').length >= sent.join('').length, { what: signal })
    }
    // To the whole group, as from a shell that ends a job.
    const group = Number(read(`/proc/${outer}/stat`).split(') ')[1]?.split(' ')[2])
    process.kill(-group, 'SIGTERM')
    await until(() => sandbox.read('got').length > sent.join('').length, { what: 'the group' })
    sent.push('SIGTERM\n')
    process.kill(Number(outer), 'SIGUSR1')
    expect((await run.end()).code).toBe(9)
    expect(sandbox.read('got')).toBe(sent.join(''))
  })

  it('Ctrl-C stops the command, holdfast and the enclosing script', async () => {
    const script = `bash -c '${program} run x -- sh ./stays; echo on > on'`
    writeFileSync(sandbox.file('stays'), loopForever())
    const run = sandbox.terminal(script)
    await started(run)
    run.type('\u0003')
    expect((await run.end()).code).toBe(130)
    expect(sandbox.has('on')).toBe(false)
    await nothingLeft(run)
    expect(await isFree('x')).toBe(true)
  })

  it.each(['run', 'elect'])('Ctrl-C ends a script in which %s waits', async (verb) => {
    const held = sandbox.holdfast([verb, 'x', '--', 'sh', '-c', 'echo in; exec sleep 60'])
    await until(() => held.out.includes('in'), { what: 'the holder' })
    const run = sandbox.terminal(`bash -c '${program} ${verb} -v x -- true; echo on > on'`)
    const isWaiting = async () => {
      const { out } = await sandbox.runInProcess(['show', 'x', '--json'])
      return (JSON.parse(out) as { waiting: number }).waiting === 1
    }
    await until(isWaiting, { what: 'a waiter' })
    run.type('\u0003')
    expect((await run.end()).code).toBe(130)
    expect(sandbox.has('on')).toBe(false)
    held.kill('SIGTERM')
    await held.end()
  })

  it('Ctrl-C stops the script even if holdfast handles it after the command has exited', async () => {
    writeFileSync(sandbox.file('stays'), loopForever())
    const run = sandbox.terminal(`bash -c '${program} run x -- sh ./stays; echo on > on'`)
    await started(run)
    const holdfast = Number(run.processes().find((pid) => titleOf(pid).includes('run\0x')))
    process.kill(holdfast, 'SIGSTOP')
    run.type('\u0003')
    await until(() => !isAlive(Number(sandbox.read('pid'))), { what: 'the command to be dead' })
    process.kill(holdfast, 'SIGCONT')
    expect((await run.end()).code).toBe(130)
    expect(sandbox.has('on')).toBe(false)
  })

  it('SIGTERM to holdfast reaches the command and its children, but not the rest of the pipeline', async () => {
    const line = `${program} run x -c 'sleep 1000 & echo $! > near; echo $$ > pid; wait' | cat`
    const run = sandbox.terminal(line)
    await started(run)
    const [holdfast] = run.processes().filter((pid) => titleOf(pid).includes('run\0x'))
    process.kill(Number(holdfast), 'SIGTERM')
    // The last process of the pipeline sees EOF and is not killed.
    expect((await run.end()).code).toBe(0)
    expect([sandbox.read('pid'), sandbox.read('near')].map(Number).filter(isAlive)).toEqual([])
  })

  it('the command has the terminal as stdin and stdout', async () => {
    const line = 'test -t 0 && test -t 1 && read answer && echo "got $answer" && cat > /dev/tty'
    const run = sandbox.terminal(`${program} run x -c '${line}'`)
    run.type('forty-two\n')
    await until(() => run.out.includes('got forty-two'), { what: 'the answer' })
    run.type('\u0004')
    expect((await run.end()).code).toBe(0)
  })

  it('Ctrl-Z suspends the job, and fg resumes it', async () => {
    const run = sandbox.terminal("PS1='ready> ' bash --norc -i")
    await until(() => run.out.includes('ready> '), { what: 'the shell' })
    run.type(`${program} run x -c '${loopForever('trap "echo here; exit 5" USR1;')}'\n`)
    await started(run)
    run.type('\u001a')
    await until(() => /Stopped/.test(run.out), { what: 'the job to be stopped' })
    run.type('fg\n')
    const pid = Number(sandbox.read('pid'))
    await until(() => /^State:\s+[SR]/m.test(stateOf(pid)), { what: 'the command to go on' })
    process.kill(pid, 'SIGUSR1')
    await until(() => run.out.includes('here'), { what: 'the command to end' })
    run.type('echo "code $?"; exit\n')
    await run.end()
    expect(run.out).toContain('code 5')
  })

  it('SIGKILL to holdfast stops the command, but not the rest of the pipeline', async () => {
    const line = `${program} run x -c '${loopForever()}' | (cat; echo $BASHPID > rest; exec sleep 1000)`
    const run = sandbox.terminal(`bash -c "${line.replaceAll('"', '\\"').replaceAll('$', '\\$')}"`)
    await started(run)
    const [holdfast] = run.processes().filter((pid) => titleOf(pid).includes('run\0x'))
    process.kill(Number(holdfast), 'SIGKILL')
    await until(() => !isAlive(Number(sandbox.read('pid'))), { what: 'the command to be gone' })
    await until(() => sandbox.read('rest') !== '', { what: 'the rest to go on' })
    expect(isAlive(Number(sandbox.read('rest')))).toBe(true)
  })
})

function stateOf(pid: number): string {
  return read(`/proc/${pid}/status`)
}

/** The process through which holdfast detects whether the command also received a signal. */
function decoyOf(holdfast: number): number | undefined {
  return childrenOf(holdfast).find((pid) => titleOf(pid).includes('holdfast-decoy'))
}

function childrenOf(parent: number): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .filter((pid) => Number(/(?<=^PPid:\s+)\d+/m.exec(stateOf(pid))?.[0]) === parent)
}

function titleOf(pid: number): string {
  return read(`/proc/${pid}/cmdline`)
}

/** PIDs of the processes whose working directory is the test's, regardless of environment. */
function processesIn({ folder }: CliSandbox): number[] {
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .filter((pid) => {
      try {
        return readlinkSync(`/proc/${pid}/cwd`) === folder
      } catch {
        return false
      }
    })
    .map(Number)
}
