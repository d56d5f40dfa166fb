import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { CliSandbox, main, type Run, read, until } from './support.ts'

describe('as PID 1 of a container', { tags: ['root'] }, () => {
  let sandbox: CliSandbox
  beforeEach(() => {
    sandbox = new CliSandbox()
  })
  afterEach(() => sandbox.dispose())

  function runInContainer(args: readonly string[], env: NodeJS.ProcessEnv = {}): Run {
    const unshareFlags = ['--pid', '--fork', '--kill-child', '--mount-proc']
    return sandbox.run(
      'unshare',
      [...unshareFlags, process.execPath, main, 'run', 'x', ...args],
      env,
    )
  }

  it('reaps orphans, and preserves stdin, the exit code and the environment', async () => {
    // The inner shell exits at once, so its child is reparented to PID 1 before it exits too.
    const line = `sh -c 'sleep 0.01 & echo $! >orphan'
      while [ -e /proc/$(cat orphan) ]; do sleep 0.01; done; cat; exit 7`
    const run = runInContainer(['-c', line])
    run.child.stdin?.end('from outside\n')
    expect(await run.end()).toMatchObject({ code: 7, out: 'from outside\n', err: '' })
    // A shell in between would drop names that are not valid variables, and add its own.
    const odd = { 'odd.name': 'kept', SHLVL: '5', _: 'mine' }
    const { out } = await runInContainer(['--', 'env'], odd).end()
    expect(out.split('\n')).toEqual(expect.arrayContaining(['odd.name=kept', 'SHLVL=5', '_=mine']))
    expect(out).not.toContain('HOLDFAST_INIT')
  })

  it('forwards signals to the command', async () => {
    const trap = `trap 'echo got; exit 3' TERM; echo up; while :; do sleep 0.02; done`
    const run = runInContainer(['-c', trap])
    await until(() => run.out.includes('up'), { what: 'the command to run' })
    const first = run
      .processes()
      .find((pid) => /^NSpid:\t\d+\t1$/m.test(read(`/proc/${pid}/status`)))
    process.kill(Number(first), 'SIGTERM')
    expect(await run.end()).toMatchObject({ code: 3, out: 'up\ngot\n' })
  })
})
