// @module-tag redis
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { startServer } from '../support/servers/servers.ts'
import { CliSandbox, main, type Run, until } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

const ESC = '\u001b'

async function holder(...args: string[]): Promise<Run> {
  const run = sandbox.holdfast(['run', ...args, '-c', 'echo ready; read _'])
  await until(() => run.out.includes('ready'), { what: 'the lock to be held' })
  return run
}

async function waiter(...args: string[]): Promise<Run> {
  const run = sandbox.holdfast(['run', '-v', ...args, '-c', 'true'])
  await until(() => run.err.includes('waiting'), { what: 'a waiter' })
  return run
}

async function end(...runs: Run[]): Promise<void> {
  for (const run of runs) {
    run.type('\n')
    await run.end()
  }
}

describe('list', () => {
  it('prints one row per held lock, or a message if there is none', async () => {
    expect(await sandbox.runInProcess(['list'])).toMatchObject({
      code: 0,
      out: 'No lock is held.\n',
    })
    const runs = [await holder('a', '--label', 'nightly'), await holder('b', '--capacity', '2')]
    const { out } = await sandbox.runInProcess(['list'])
    const lines = out.trimEnd().split('\n')
    expect(lines[0]).toMatch(/^LOCK +KIND +HOST +PID +LABEL +HELD +LEFT +WAIT$/)
    expect(lines[1]).toMatch(/^a +mutex +\S+ +\d+ +nightly +\S+ m?s +(30|2\d) s +0$/)
    expect(lines[2]).toMatch(/^b +semaphore of 2 +\S+ +\d+ /)
    const json = await sandbox.runInProcess(['list', 'b', '--json'])
    expect(
      json.out
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line) as object),
    ).toMatchObject([
      { name: 'b', kind: 'semaphore', capacity: 2, holders: [{ pid: runs[1]?.pid, permits: 1 }] },
    ])
    expect((await sandbox.runInProcess(['list', '--names'])).out).toBe('a\nb\n')
    expect((await sandbox.runInProcess(['list', 'zz'])).out).toBe(
      'No lock starting with "zz" is held.\n',
    )
    await end(...runs)
  })

  it('escapes control characters in labels and prefixes, as run and show do', async () => {
    const label = `${ESC}]0;mine\u0007\u009b31m\u202e`
    const run = await holder('x', '--label', label)
    const seen = [
      await sandbox.holdfast(['run', '-n', 'x', '--', 'true']).end(),
      await sandbox.holdfast(['run', '-n', '--json', 'x', '--', 'true']).end(),
      await sandbox.runInProcess(['show', 'x']),
      await sandbox.runInProcess(['show', 'x', '--json']),
      await sandbox.runInProcess(['list', `${ESC}[31m`]),
    ]
    for (const { out, err } of seen) {
      const raw = /(?!\n)\p{Cc}|\u202e/u
      expect(`${out}${err}`).not.toMatch(raw)
    }
    expect(seen[0]?.err).toContain('\\u{1b}]0;mine')
    expect(JSON.parse(String(seen[3]?.out))).toMatchObject({ holders: [{ label }] })
    await end(run)
  })

  it('escapes control characters in lock names', async () => {
    const run = await holder(`${ESC}[31mred\nline`)
    const { out } = await sandbox.runInProcess(['list'])
    expect(out).toContain('\\u{1b}[31mred\\nline')
    expect(out).not.toContain(ESC)
    await end(run)
  })
})

describe('show', () => {
  it('shows the holder, fencing token, TTL and queue', async () => {
    const first = await holder('x')
    const second = await waiter('x', '--label', 'patient')
    const { code, out } = await sandbox.runInProcess(['show', 'x'])
    expect(code).toBe(0)
    expect(out).toMatch(/^x: mutex, 1 holder, 1 waiter\n\nHOST +PID +SINCE +LEFT +FENCE\n/)
    expect(out).toContain(String(first.pid))
    expect(out).toMatch(new RegExp(`Waiting:\n.*\n1 +\\S+ +${second.pid} +patient +\\d.*\n$`))
    const json = await sandbox.runInProcess(['show', 'x', '--json'])
    expect(JSON.parse(json.out)).toMatchObject({
      name: 'x',
      kind: 'mutex',
      holders: [{ pid: first.pid, ours: true }],
      waiters: [{ pid: second.pid, label: 'patient' }],
      waiting: 1,
    })
    await end(first)
    expect((await second.end()).code).toBe(0)
  })

  it('exits with 1 if the lock has no holders or waiters', async () => {
    const free = await sandbox.runInProcess(['show', 'x'])
    expect(free).toMatchObject({ code: 1, out: 'x: no holders or waiters.\n' })
    const { code, out } = await sandbox.runInProcess(['show', 'x', '--json'])
    expect(code).toBe(1)
    expect(JSON.parse(out)).toEqual({
      name: 'x',
      held: false,
      holders: [],
      waiters: [],
      waiting: 0,
    })
  })
})

describe('watch', () => {
  it('prints one line per change if stdout is not a terminal, and exits with 0 on SIGINT', async () => {
    const watch = sandbox.holdfast(['watch', 'x', '--interval', '0.05'])
    await until(() => watch.out.includes('x: free'), { what: 'the first poll' })
    const first = await holder('x')
    await until(() => watch.out.includes('; 0 waiters'), { what: 'the holder to be seen' })
    const second = await waiter('x')
    await until(() => watch.out.includes('; 1 waiter\n'), { what: 'the waiter to be seen' })
    await end(first)
    await second.end()
    await until(() => watch.out.trimEnd().endsWith('x: free'), { what: 'the end to be seen' })
    watch.kill('SIGINT')
    expect(await watch.end()).toMatchObject({ code: 0, err: '' })
    for (const line of watch.out.trimEnd().split('\n')) {
      expect(line).toMatch(/^\d{4}-\d\d-\d\dT[\d:.]+Z x(: free| \(mutex\): held by )/)
    }
  })

  it('writes objects with --json', async () => {
    const watch = sandbox.holdfast(['watch', '--json', '--interval', '0.05'])
    const run = await holder('x')
    await until(() => watch.out.includes('"held":true'), { what: 'the holder to be seen' })
    await end(run)
    await until(() => watch.out.includes('"held":false'), { what: 'the end to be seen' })
    watch.kill('SIGTERM')
    expect((await watch.end()).code).toBe(0)
    const printed = watch.out
      .trimEnd()
      .split('\n')
      .map((line) => JSON.parse(line) as object)
    expect(printed).toMatchObject([
      { name: 'x', held: true, holders: [{ pid: run.pid }] },
      { name: 'x', held: false },
    ])
  })

  it('reports an outage once, and resumes when it ends', async () => {
    const server = await startServer()
    try {
      sandbox.url = server.url
      const run = await holder('x')
      const watch = sandbox.holdfast(['watch', '--json', '--interval', '0.05'])
      const printed = (): object[] =>
        watch.out
          .split('\n')
          .slice(0, -1)
          .map((line) => JSON.parse(line) as object)
      await until(() => printed().length === 1, { what: 'the holder to be reported' })
      await server.kill()
      await until(() => printed().length >= 2, { what: 'the failure to be reported' })
      await server.start()
      await until(() => !('error' in (printed().at(-1) ?? {})), { what: 'the end of the failure' })
      watch.kill('SIGINT')
      expect((await watch.end()).code).toBe(0)
      const messages = printed().map((one) =>
        'error' in one ? one.error : 'name' in one && one.name,
      )
      expect(messages[0]).toBe('x')
      // Polls may fail with different errors, but the same error is never printed twice in a row.
      for (const [at, message] of messages.entries()) expect(message).not.toBe(messages[at + 1])
      run.kill('SIGKILL')
    } finally {
      await server.stop()
    }
  })

  it('redraws a terminal and restores it on exit', { tags: ['linux'] }, async () => {
    const run = await holder('x')
    const watch = sandbox.terminal(`"${process.execPath}" "${main}" watch`)
    await until(() => watch.out.includes('mutex'), { what: 'the lock to be drawn' })
    await end(run)
    await until(() => watch.out.includes('No lock is held.'), { what: 'the end to be drawn' })
    watch.type('q')
    expect((await watch.end()).code).toBe(0)
    expect(watch.out).toContain(`${ESC}[?1049h`)
    expect(watch.out.trimEnd().endsWith(`${ESC}[?25h${ESC}[?1049l`)).toBe(true)
  })
})

describe('release', () => {
  it('requires --force, and --yes if there is no terminal', async () => {
    const plain = await sandbox.runInProcess(['release', 'x'])
    expect(plain).toMatchObject({
      code: 64,
      err: expect.stringContaining('a lock requires --force'),
    })
    const forced = await sandbox.runInProcess(['release', 'x', '--force'])
    expect(forced).toMatchObject({ code: 64, err: expect.stringContaining('Add --yes') })
  })

  it('reports the holders that it removed', async () => {
    const run = await holder('x', '--ttl', '3')
    const { out } = await sandbox.runInProcess(['release', 'x', '--force', '--yes', '--json'])
    expect(JSON.parse(out)).toMatchObject({ name: 'x', broken: [{ pid: run.pid }] })
    expect((await run.end()).code).toBe(79)
    const free = await sandbox.runInProcess(['release', 'x', '--force', '--yes'])
    expect(free).toMatchObject({ code: 0, out: 'x: not held.\n' })
  })

  it.each([
    ['n\r', 1, 'Nothing was changed.'],
    ['\u0003', 1, 'Nothing was changed.'],
    ['y\r', 0, 'force-released from'],
  ])(
    'asks for confirmation on a terminal: %j',
    { tags: ['linux'] },
    async (answer, code, printed) => {
      const run = await holder('x', '--ttl', '3')
      const release = sandbox.terminal(`"${process.execPath}" "${main}" release x --force`)
      await until(() => release.out.includes('[y/N]'), { what: 'the question' })
      expect(release.out).toContain(`process ${run.pid} on `)
      release.type(answer)
      expect(await release.end()).toMatchObject({ code, out: expect.stringContaining(printed) })
      await end(run)
    },
  )
})

describe('elect', () => {
  it('runs the command of one candidate at a time, and publishes its note', async () => {
    const lead = 'echo leads; read _; exit 4'
    const first = sandbox.holdfast(['elect', 'boss', '--note', 'here:80', '-c', lead])
    await until(() => first.out.includes('leads'), { what: 'the first to lead' })
    const second = sandbox.holdfast(['elect', 'boss', '-v', '-c', lead])
    await until(() => second.err.includes('waiting'), { what: 'the second to stand by' })
    const { out } = await sandbox.runInProcess(['show', 'boss'])
    expect(out).toMatch(/^boss: election, 1 holder, 1 waiter\n/)
    expect(out).toContain('here:80')
    first.type('\n')
    expect((await first.end()).code).toBe(4)
    await until(() => second.out.includes('leads'), { what: 'the second to lead' })
    second.type('\n')
    expect((await second.end()).code).toBe(4)
    expect((await sandbox.holdfast(['elect', 'boss', '-w', '0', '--', 'true']).end()).code).toBe(0)
  })

  it('--again campaigns again after losing the lease', async () => {
    const run = sandbox.holdfast([
      'elect',
      'boss',
      '--again',
      '--ttl',
      '2',
      '-c',
      'echo leads; read _',
    ])
    await until(() => run.out === 'leads\n', { what: 'it to lead' })
    await sandbox.runInProcess(['release', 'boss', '--force', '--yes'])
    await until(() => run.out === 'leads\nleads\n', { what: 'it to lead again' })
    run.type('\n')
    expect((await run.end()).code).toBe(0)
  })
})

describe('elect --again', () => {
  const again = ['elect', 'boss', '--again', '--ttl', '4', '--grace', '2']

  it('exits on a signal that arrives while it stops the command after a loss', async () => {
    const line = 'trap "echo term" TERM; echo leads; while :; do sleep 0.02; done'
    const run = sandbox.holdfast([...again, '-c', line])
    await until(() => run.out === 'leads\n', { what: 'it to lead' })
    await sandbox.runInProcess(['release', 'boss', '--force', '--yes'])
    await until(() => run.err.includes('stopping the command'), { what: 'the loss' })
    run.kill('SIGINT')
    expect(await run.end()).toMatchObject({
      code: 130,
      out: expect.not.stringMatching(/leads.*leads/s),
    })
  })

  it("does not mistake the command's own exit code 79 for a lost lease", async () => {
    const line = 'echo leads; exit 79'
    expect(await sandbox.holdfast([...again, '-c', line]).end()).toMatchObject({
      code: 79,
      out: 'leads\n',
      err: '',
    })
  })
})

describe('doctor', () => {
  it('finds no problems with the default SQLite file', async () => {
    const { code, out } = await sandbox.holdfast(['doctor']).end()
    expect(code).toBe(0)
    expect(out.split('\n')[0]).toBe(`sqlite: ${sandbox.state}/holdfast/locks.db`)
    expect(out).toContain('No problems found.')
  })
})

describe('bench', () => {
  it('measures the engine', async () => {
    const { code, out } = await sandbox.holdfast(['bench', '--seconds', '1', '--json']).end()
    expect(code).toBe(0)
    const { engine, rows } = JSON.parse(out) as { engine: string; rows: Record<string, number>[] }
    expect(engine).toBe('sqlite')
    expect(rows).toHaveLength(3)
    for (const row of rows) {
      expect(row['times']).toBeGreaterThan(0)
      expect(row['p99Ms']).toBeGreaterThanOrEqual(Number(row['p50Ms']))
      expect(row['commands']).toBeNull()
    }
  })
})
