import { afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { obtainNode } from '../../scripts/nodes.mjs'
import { Desk, main, type Run, read, until } from './support.ts'

/** Node before 22.15 cannot give its process to another program. */
const MAJOR = 24

describe('as the first process of a container', { tags: ['root', 'runtimes'] }, () => {
  let node = ''
  let desk: Desk
  beforeAll(async () => {
    node = await obtainNode(MAJOR)
  })
  beforeEach(() => {
    desk = new Desk()
  })
  afterEach(() => desk.clear())

  function contained(args: readonly string[], env: NodeJS.ProcessEnv = {}): Run {
    const apart = ['--pid', '--fork', '--kill-child', '--mount-proc']
    return desk.run('unshare', [...apart, node, main, 'run', 'x', ...args], env)
  }

  it('takes notice of orphans that end, and is else as anywhere', async () => {
    // The first ends at once; its child is then a child of the first process, and ends too.
    const line = `sh -c 'sleep 0.01 & echo $! >orphan'
      while [ -e /proc/$(cat orphan) ]; do sleep 0.01; done; cat; exit 7`
    const run = contained(['-c', line])
    run.child.stdin?.end('from outside\n')
    expect(await run.end()).toMatchObject({ code: 7, out: 'from outside\n', err: '' })
    // No shell may drop what it could not have as a variable, or add some of its own.
    const odd = { 'odd.name': 'kept', SHLVL: '5', _: 'mine' }
    const { out } = await contained(['--', 'env'], odd).end()
    expect(out.split('\n')).toEqual(expect.arrayContaining(['odd.name=kept', 'SHLVL=5', '_=mine']))
    expect(out).not.toContain('HOLDFAST_INIT')
  })

  it('hands signals on', async () => {
    const trap = `trap 'echo got; exit 3' TERM; echo up; while :; do sleep 0.02; done`
    const run = contained(['-c', trap])
    await until(() => run.out.includes('up'), { what: 'the command to run' })
    const first = run
      .processes()
      .find((pid) => /^NSpid:\t\d+\t1$/m.test(read(`/proc/${pid}/status`)))
    process.kill(Number(first), 'SIGTERM')
    expect(await run.end()).toMatchObject({ code: 3, out: 'up\ngot\n' })
  })
})
