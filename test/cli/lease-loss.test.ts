// @module-tag redis
// @module-tag linux

import { writeFileSync } from 'node:fs'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { withStallWindows } from '../support/timing.ts'
import { CliSandbox, isAlive, type Run, until } from './support.ts'

let server: RunningServer
let sandbox: CliSandbox

beforeAll(async () => {
  server = await startServer()
})
afterAll(async () => {
  await server?.stop()
})
beforeEach(async () => {
  sandbox = new CliSandbox()
  sandbox.url = server.url
  await server.call('flushall')
})
afterEach(() => sandbox.dispose())

const SHORT = ['--ttl', '3', '--grace', '0.3']

/** Ignores SIGTERM, as do its children, one of which has its own session. */
const IGNORES_SIGTERM = `trap '' TERM
  setsid sh -c 'trap "" TERM; echo $$ > far; while :; do sleep 0.02; done' &
  sh -c 'trap "" TERM; echo $$ > near; while :; do sleep 0.02; done' &
  echo $$ > pid; while :; do sleep 0.02; done`

async function holding(run: Run, ...files: string[]): Promise<number[]> {
  await until(() => files.every((file) => sandbox.read(file).endsWith('\n')), {
    what: `${files.join(', ')} to be written (${run.err})`,
  })
  return files.map((file) => Number(sandbox.read(file)))
}

async function allGone(pids: readonly number[]): Promise<void> {
  await until(() => !pids.some(isAlive), { what: 'the command and all of its to be gone' })
}

describe('a lease that is lost', () => {
  it('stops the command and leaves the new holder untouched', async () => {
    const trap = `trap 'echo TERM > term; exit 3' TERM; echo $$ > pid; while :; do sleep 0.02; done`
    // The grace period is long enough for the trap to run even on a busy machine.
    const run = sandbox.holdfast(['run', 'x', '--ttl', '8', '--grace', '4', '-c', trap])
    const pids = await holding(run, 'pid')
    await server.call('set', 'holdfast:x', 'mine', 'px', 60_000)
    const { code, err } = await run.end()
    expect(code).toBe(79)
    expect(err).toMatch(
      /^holdfast: lock "x": the lease was lost \(another client released, took over or deleted the lock, or the engine lost/m,
    )
    expect(sandbox.read('term')).toBe('TERM\n')
    await allGone(pids)
    expect(await server.cli('get', 'holdfast:x')).toBe('mine')
  })

  it('kills processes that ignore SIGTERM, even in another session', async () => {
    const run = sandbox.holdfast(['run', 'x', ...SHORT, '-c', IGNORES_SIGTERM])
    const pids = await holding(run, 'pid', 'near', 'far')
    await server.call('del', 'holdfast:x')
    expect((await run.end()).code).toBe(79)
    await allGone(pids)
    expect(run.processes()).toEqual([])
  })

  it('sends SIGTERM once, even if holdfast dies and the watchdog takes over', async () => {
    const line = `trap 'echo TERM >> terms' TERM; echo $$ > pid; while :; do sleep 0.02; done`
    const args = ['run', 'x', '--ttl', '5', '--grace', '1.4', '-c', line]
    const run = sandbox.holdfast(args)
    const pids = await holding(run, 'pid')
    await server.call('del', 'holdfast:x')
    expect((await run.end()).code).toBe(79)
    await allGone(pids)
    expect(sandbox.read('terms')).toBe('TERM\n')
    // Count only holdfast's lines: the shell also reports each terminated sleep.
    expect(run.err.match(/^holdfast: /gm)).toHaveLength(1)

    const other = sandbox.holdfast([
      'run',
      'y',
      ...args.slice(2, -1),
      line.replace('> pid', '> other'),
    ])
    const others = await holding(other, 'other')
    await server.call('del', 'holdfast:y')
    await until(() => sandbox.read('terms') === 'TERM\nTERM\n', { what: 'the stop to begin' })
    other.kill('SIGKILL')
    await other.end()
    await allGone(others)
    expect(sandbox.read('terms')).toBe('TERM\nTERM\n')
    expect(other.err).toContain('was killed; stopping the command.')
  })

  it('causes exit code 79 even if the command succeeded', async () => {
    const run = sandbox.holdfast(['run', 'x', '-c', 'echo ready; read _'])
    await until(() => run.out.includes('ready'), { what: 'the lock to be held' })
    await server.call('del', 'holdfast:x')
    run.type('\n')
    const { code, err } = await run.end()
    expect({ code, err }).toEqual({
      code: 79,
      err: 'holdfast: lock "x": the lease was lost while the command ran.\n',
    })
  })

  it('through release --force goes to the next waiter', async () => {
    const run = sandbox.holdfast(['run', 'x', ...SHORT, '-c', 'echo $$ > pid; sleep 1000'])
    await holding(run, 'pid')
    const next = sandbox.holdfast(['run', 'x', '-v', '-c', 'echo $HOLDFAST_FENCE'])
    await until(() => next.err.includes('waiting'), { what: 'the next to wait' })
    const forced = await sandbox.runInProcess(['release', 'x', '--force', '--yes'])
    expect(forced).toMatchObject({ code: 0, err: '' })
    expect(forced.out).toMatch(
      new RegExp(
        `^x: force-released from\\n  process ${run.pid} on \\S+.*, fencing token \\d+\\n$`,
      ),
    )
    expect((await next.end()).code).toBe(0)
    expect((await run.end()).code).toBe(79)
  })
})

describe('a server that becomes unreachable', () => {
  it('and recovers in time causes only two lines on stderr', async () => {
    const run = sandbox.holdfast(['run', 'x', '--ttl', '9', '--json', '-c', 'echo ready; read _'])
    await until(() => run.out.includes('ready'), { what: 'the lock to be held' })
    server.pause()
    try {
      await until(() => run.err.includes('jeopardy'), { what: 'the lease to be in jeopardy' })
    } finally {
      server.resume()
    }
    await until(() => run.err.includes('secured'), { what: 'the lease to be confirmed' })
    run.type('\n')
    const { code, err } = await run.end()
    expect(code).toBe(0)
    const events = err
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as object)
    expect(events).toMatchObject([
      {
        type: 'jeopardy',
        lock: 'x',
        message: expect.stringMatching(/the command will be stopped in /),
      },
      { type: 'secured', lock: 'x' },
    ])
  })

  it.each([
    ['frozen', async () => server.pause(), async () => server.resume()],
    ['killed', async () => await server.kill(), async () => await server.start()],
  ])(
    'and stays %s gets the whole process tree stopped before the lease expires',
    async (_how, disrupt, restore) => {
      await withStallWindows(async ({ openWindow }) => {
        for (const name of ['pid', 'near', 'far']) writeFileSync(sandbox.file(name), '')
        await server.call('flushall')
        const run = sandbox.holdfast([
          'run',
          'x',
          '--ttl',
          '5',
          '--grace',
          '0.3',
          '-c',
          IGNORES_SIGTERM,
        ])
        const pids = await holding(run, 'pid', 'near', 'far')
        const endsAt = Number(await server.call('pexpiretime', 'holdfast:x'))
        // The watchdog takes over if holdfast is a quarter of a second late.
        const beforeWatchdog = openWindow(100)
        await disrupt()
        try {
          // The time at which this process notices the end would include its own stalls.
          let seenAliveAt = 0
          const isGone = (): boolean => {
            const now = Date.now()
            if (!pids.some(isAlive)) return true
            seenAliveAt = now
            return false
          }
          await until(isGone, { what: 'the command and its children to exit' })
          // The stop begins early so that it is complete before the lock can be granted again.
          expect(seenAliveAt).toBeLessThan(endsAt)
          expect((await run.end()).code).toBe(79)
          expect(run.err).toContain('the lease is at risk')
          await beforeWatchdog(() => {
            // Holdfast stops the command itself, so the watchdog stays silent.
            expect(run.err).not.toContain('no longer renewing')
            expect(run.err).toMatch(
              /could not be renewed and expires in \S+ m?s; stopping the command/,
            )
          })
        } finally {
          await restore()
        }
      })
    },
  )
})

describe('processes on two hosts', () => {
  it('run one at a time and lose no update', async () => {
    writeFileSync(sandbox.file('count'), '0\n')
    const turn = 'read n < count; sleep 0.02; echo $((n + 1)) > count'
    const turns = Array.from({ length: 4 }, (_, host) =>
      Array.from({ length: 2 }, async () => {
        // Each host reaches the server through a different address.
        const url = server.url.replace('127.0.0.1', host % 2 === 0 ? '127.0.0.1' : 'localhost')
        return await sandbox.holdfast(['run', 'count', '-c', turn], { HOLDFAST_URL: url }).end()
      }),
    ).flat()
    for (const { code, err } of await Promise.all(turns)) {
      expect({ code, err }).toEqual({ code: 0, err: '' })
    }
    expect(sandbox.read('count')).toBe('8\n')
  })
})

describe('doctor', () => {
  it('exits with 1 and suggests a fix if locks can be evicted', async () => {
    await server.call('config', 'set', 'maxmemory', 100_000_000)
    await server.call('config', 'set', 'maxmemory-policy', 'allkeys-lru')
    try {
      const { code, out, err } = await sandbox.holdfast(['doctor']).end()
      expect({ code, err }).toEqual({ code: 1, err: '' })
      expect(out).toMatch(/^danger {2}\S+\n {2}.*\n(.*\n)* {2}Risk: .*\n(.*\n)* {2}Fix: /m)
      expect(out).toContain('allkeys-lru')
      const json = await sandbox.holdfast(['doctor', '--json']).end()
      const found = json.out
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line) as object)
      expect(found[0]).toMatchObject({ severity: 'danger', code: expect.any(String) })
      // Other commands print a one-line warning.
      const list = await sandbox.holdfast(['list']).end()
      // The note about the empty result may come before or after the warning.
      const warning = list.err.replace(/^Looked in .*\n/m, '')
      expect(warning).toMatch(/^holdfast: warning: .*allkeys-lru.*\n$/)
      const objects = await sandbox.holdfast(['list', '--json']).end()
      expect(JSON.parse(objects.err)).toMatchObject({
        type: 'warning',
        message: expect.stringContaining('allkeys-lru'),
      })
      const run = sandbox.holdfast(['run', 'x', '--json', '-c', 'echo ready; read _'])
      await until(() => run.err !== '', { what: 'the warning' })
      run.type('\n')
      expect((await run.end()).code).toBe(0)
      expect(JSON.parse(run.err)).toMatchObject({
        type: 'warning',
        message: expect.stringContaining('allkeys-lru'),
      })
    } finally {
      await server.call('config', 'set', 'maxmemory-policy', 'noeviction')
    }
  })
})
