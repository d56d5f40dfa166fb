// @module-tag redis
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { freePort, type RunningServer, startServer } from '../support/servers/servers.ts'
import { CliSandbox, type Result, read, until } from './support.ts'

/** Contains characters that must be percent-encoded in a URL. */
const PASSWORD = 'p@ss/wörd'
const ENCODED = encodeURIComponent(PASSWORD)

let server: RunningServer
let sandbox: CliSandbox
let url: string

beforeAll(async () => {
  server = await startServer()
  await server.call('acl', 'setuser', 'app', 'on', `>${PASSWORD}`, '~*', '&*', '+@all')
  url = server.url.replace('redis://', `redis://app:${ENCODED}@`)
})
afterAll(async () => {
  await server?.stop()
})
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

function expectNoSecret({ out, err }: Pick<Result, 'out' | 'err'>): void {
  for (const secret of [PASSWORD, ENCODED, 'wörd', 'w%C3%B6rd']) {
    expect(`${out}${err}`).not.toContain(secret)
  }
}

describe('the password of a URL', () => {
  it("given with --url is hidden from the command's environment and the process list", {
    tags: ['linux'],
  }, async () => {
    const line = 'echo "$HOLDFAST_URL"; env; read _'
    const run = sandbox.holdfast(['run', 'x', '--url', url, '-v', '-c', line])
    await until(() => run.out.includes('HOLDFAST_LOCK'), { what: 'the command to run' })
    expect(run.out.split('\n')[0]).toBe(server.url.replace('redis://', 'redis://app:***@'))
    for (const pid of run.processes()) {
      expect(read(`/proc/${pid}/cmdline`)).not.toContain(ENCODED)
    }
    run.type('\n')
    const result = await run.end()
    expect(result.code).toBe(0)
    expectNoSecret(result)
  })

  it('given in HOLDFAST_URL remains available to nested commands', async () => {
    const { main } = await import('./support.ts')
    const within = `"$NODE" "$MAIN" run y -- sh -c '[ "$HOLDFAST_URL" = "$SAME" ] && echo same'`
    const env = { HOLDFAST_URL: url, SAME: url, NODE: process.execPath, MAIN: main }
    const result = await sandbox.holdfast(['run', 'x', '-c', within], env).end()
    expect(result).toMatchObject({ code: 0, out: 'same\n' })
    expectNoSecret(result)
    const masked = sandbox.holdfast(['run', 'x', '--url', url, '-c', '"$NODE" "$MAIN" list'], {
      NODE: process.execPath,
      MAIN: main,
    })
    expect(await masked.end()).toMatchObject({
      code: 64,
      err: expect.stringContaining('*** in place of'),
    })
  })

  it('reaches the command if HOLDFAST_URL has quotes and a newline', async () => {
    const url = `"${server.url.replace('redis://', `redis://app:${ENCODED}@`)}"\n`
    const run = sandbox.holdfast(['run', 'x', '-c', 'printf %s "$HOLDFAST_URL"'], {
      HOLDFAST_URL: url,
    })
    expect(await run.end()).toMatchObject({ code: 0, out: url })
  })

  it('is masked for a sentinel too, and the rest of the URL is passed on', async () => {
    // The outer and inner holdfast run separately, so that the outer needs no sentinel.
    const { main } = await import('./support.ts')
    const query = `${server.url.replace('redis://', `redis://app:${ENCODED}@`)}?db=0`
    const shown = await sandbox
      .holdfast(['run', 'x', '--url', query, '-c', 'echo "$HOLDFAST_URL"'])
      .end()
    expect(shown).toMatchObject({ code: 0, out: expect.stringMatching(/:\*\*\*@.*\?db=0\n$/) })
    const masked = 'redis+sentinel://127.0.0.1:1/main?sentinelPassword=***'
    const within = sandbox.run(process.execPath, [main, 'list'], { HOLDFAST_URL: masked })
    expect(await within.end()).toMatchObject({ code: 64, err: expect.stringContaining('*** in') })
  })

  it.each([
    [
      'an unreachable server',
      async () => `redis://app:${ENCODED}@127.0.0.1:${await freePort()}`,
      69,
    ],
    ['a wrong password', async () => url.replace(ENCODED, `${ENCODED}x`), 69],
    ['a port that is not a number', async () => `redis://app:${ENCODED}@host:none`, 64],
    ['an unsupported scheme', async () => `gopher://app:${ENCODED}@host`, 64],
  ])('is not printed with %s', async (_what, make, code) => {
    const HOLDFAST_URL = await make()
    for (const args of [
      ['run', 'x', '--json', '-v', '--', 'true'],
      ['list', '--json'],
      ['doctor', '--json'],
    ]) {
      const isRun = args[0] === 'run'
      const result = await (isRun
        ? sandbox.holdfast(args, { HOLDFAST_URL }).end()
        : sandbox.runInProcess(args, { HOLDFAST_URL }))
      expect(result).toMatchObject({ code, out: '' })
      expect(result.err.trimEnd().split('\n')).toHaveLength(1)
      expectNoSecret(result)
    }
  })

  it.each([
    [['list', 'x', '@']],
    [['@']],
    [['run', '@', 'true']],
    [['run', 'x', '@', '--', 'true']],
    [['run', 'x', '--ttl', '@', '--', 'true']],
    [['run', 'x', '-E', '@', '--json', '--', 'true']],
    [['show', 'x', '@', '--json']],
    [['demo', '@']],
    [['bench', '--url=@', '--seconds', '0']],
    [['completion', '@']],
  ])('is not printed if the URL is passed as the wrong argument: %j', async (words) => {
    for (const password of [ENCODED, 'w%C3%B6rd"\\x', "it's"]) {
      const wrong = url.replace(ENCODED, password)
      const args = words.map((word) => word.replace('@', wrong))
      const result = await sandbox.runInProcess(args)
      expect(result).toMatchObject({ code: 64, out: '' })
      expect(result.err).not.toBe('')
      expectNoSecret(result)
      expect(result.err).not.toContain(password)
      expect(result.err).not.toContain(JSON.stringify(password).slice(1, -1))
    }
  })

  it.each([
    [127, ['x', '-v', '--', '@'], /…" was not found|an assignment needs a shell/],
    [64, ['x', '--namespace', '@', '--', 'true'], /namespace must consist of/],
    [0, ['@', '-v', '--', 'true'], /…/],
  ])('is not logged by a run that exits with %i: %j', async (code, words, shown) => {
    for (const text of [url, `app:${PASSWORD}@tcp(db)/shop`, `host=db password=${PASSWORD}`]) {
      const args = words.map((word) => (word === '@' ? text : word))
      const result = await sandbox.holdfast(['run', ...args]).end()
      expect(result).toMatchObject({ code, err: expect.stringMatching(shown) })
      expectNoSecret(result)
    }
  })

  it('is not printed by bench or doctor', async () => {
    for (const args of [['bench', '--seconds', '1'], ['doctor'], ['doctor', '--json']]) {
      const result = await sandbox.holdfast([...args], { HOLDFAST_URL: url }).end()
      expect([0, 1]).toContain(result.code)
      expect(result.out).not.toBe('')
      expectNoSecret(result)
    }
  })
})

describe('bench on a server', () => {
  it('counts the commands of an acquire, a release and a handoff', async () => {
    const args = ['bench', '--seconds', '1', '--json']
    const { out } = await sandbox.holdfast(args, { HOLDFAST_URL: url }).end()
    const { rows, where } = JSON.parse(out) as { rows: { commands: number }[]; where: string }
    expect(where).toBe(server.url)
    expect(rows.map(({ commands }) => Math.round(commands))).toEqual([1, 1, expect.any(Number)])
  })
})
