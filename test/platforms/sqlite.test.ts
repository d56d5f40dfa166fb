import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { cli, library, type Program, type Sandbox, test, waitFor } from './support.ts'

const MINUTE = 60_000
const DAY = 24 * 60 * MINUTE
const MONDAY = Date.UTC(2030, 0, 7)
const PRELOAD = fileURLToPath(new URL('imitate.cjs', import.meta.url))

/** See imitate.cjs. */
interface Imitation {
  readonly platform?: 'darwin' | 'win32'
  readonly bootId?: string | null
  readonly clocks?: { monotonicMs: number; uptimeMs?: number; wallMs?: number }
  readonly ntfs?: boolean
}

/** macOS is tested as it is, because Windows's way of watching a database would unlock it there. */
const WINDOWS: Imitation = process.platform === 'darwin' ? {} : { platform: 'win32', ntfs: true }

/** Evaluates each line of its input, and prints the result. Nothing renews the engine's leases. */
const WORKER = `
const fs = require('node:fs')
let wakeUps = 0
const { watch } = fs
fs.watch = (path, options, listener) =>
  watch(path, options, () => {
    if (path.includes('-bells')) wakeUps += 1
    listener()
  })
require('node:module').syncBuiltinESMExports()
const load = (path) => require(require('node:path').join(${JSON.stringify(dirname(library))}, path))
const options = { commandTimeoutMs: 60000 }
const open = (url) => load('engines/sqlite/index.js').connectSqlite(url, options)
let opened
const engine = () => (opened ??= open('sqlite:locks.db'))
const entry = (name, ttlMs = 3600000) => ({
  name, identity: name + process.pid, shape: { kind: 'mutex', capacity: 1 }, permits: 1,
  ttlMs, waitTtlMs: ttlMs, grantTtlMs: ttlMs, minHoldMs: 0, lockDelayMs: 0, about: '',
})
const acquire = async (name, { ttlMs, wait = false } = {}) =>
  (await (await engine()).acquire({ ...entry(name, ttlMs), wait })).state
const release = async (name) => (await engine()).release(entry(name))
require('node:readline').createInterface({ input: process.stdin }).on('line', async (line) => {
  const result = await (async () => eval(line))().catch((error) => error.message)
  console.log(JSON.stringify(result ?? null))
})`

class Worker {
  readonly #program: Program
  #calls = 0

  constructor(sandbox: Sandbox, imitation: Imitation, flags: readonly string[] = []) {
    const env = { IMITATE: JSON.stringify(imitation) }
    if (!existsSync(join(sandbox.folder, 'worker.cjs'))) sandbox.write('worker.cjs', WORKER)
    this.#program = sandbox.node([...flags, '--require', PRELOAD, 'worker.cjs'], env)
  }

  async call(expression: string): Promise<unknown> {
    const program = this.#program
    const index = this.#calls++
    program.child.stdin?.write(`${expression}\n`)
    const reply = () => program.out.split('\n').slice(0, -1)[index]
    await waitFor(expression, () => reply() ?? program.child.exitCode !== null)
    return JSON.parse(reply() ?? assert.fail(program.err))
  }
}

async function assertExclusion(first: Worker, second: Worker): Promise<void> {
  assert.equal(await first.call('acquire("job")'), 'held')
  assert.equal(await second.call('acquire("job")'), 'absent')
  assert.equal(await first.call('release("job")'), true)
  assert.equal(await second.call('acquire("job")'), 'held')
  assert.equal(await first.call('acquire("job")'), 'absent')
}

for (const order of ['first', 'second']) {
  const ordered = (hidden: Worker, other: Worker): [Worker, Worker] =>
    order === 'first' ? [hidden, other] : [other, hidden]

  test(`SQLite has one holder if the ${order} process cannot run sysctl`, async (sandbox) => {
    const hidden = new Worker(sandbox, { platform: 'darwin', bootId: null })
    const other = new Worker(sandbox, { platform: 'darwin', bootId: 'one boot' })
    await assertExclusion(...ordered(hidden, other))
  })

  test(
    `SQLite has one holder if the ${order} process may not read /proc`,
    async (sandbox) => {
      const readable = [sandbox.folder, PRELOAD, dirname(dirname(library))]
      const hidden = new Worker(sandbox, {}, [
        '--permission',
        ...readable.map((folder) => `--allow-fs-read=${folder}`),
        `--allow-fs-write=${sandbox.folder}`,
      ])
      assert.equal(await hidden.call('process.permission.has("fs.read", "/proc/self")'), false)
      await assertExclusion(...ordered(hidden, new Worker(sandbox, {})))
    },
    ['linux'],
  )
}

/** A system without a boot ID, like Windows. */
const at = (wallMs: number, upMinutes: number): Imitation => ({
  bootId: null,
  clocks: { wallMs, monotonicMs: upMinutes * MINUTE },
})

test('--min-hold 12h on SQLite lets a daily command run once, despite nightly restarts', async (sandbox) => {
  const run = [
    'run',
    'backup',
    '--url',
    'sqlite:locks.db',
    '-nE0',
    '--min-hold',
    '12h',
    '--ttl',
    '5m',
  ]
  const job = ['--', process.execPath, '-p', '"ran"']
  const outputs: string[] = []
  // The last start follows another restart on the same day.
  const starts = [at(MONDAY, 55), at(MONDAY + DAY, 65), at(MONDAY + DAY + 120 * MINUTE, 70)]
  for (const start of starts) {
    const env = { IMITATE: JSON.stringify(start) }
    const { code, out, err } = await sandbox.node(['-r', PRELOAD, cli, ...run, ...job], env).ended
    assert.equal(code, 0, err)
    outputs.push(out.trim())
  }
  assert.deepEqual(outputs, ['ran', 'ran', ''])
})

test('without a boot ID, a restart frees a lock, and a clock step does not', async (sandbox) => {
  const holder = new Worker(sandbox, at(MONDAY, 55))
  assert.equal(await holder.call('acquire("job")'), 'held')
  assert.equal(await new Worker(sandbox, at(MONDAY + DAY, 56)).call('acquire("job")'), 'absent')
  // The process table is of no help here: the holder's PID still exists.
  assert.equal(await new Worker(sandbox, at(MONDAY + DAY, 5)).call('acquire("job")'), 'held')
})

test("macOS's uptime in whole seconds does not shorten a lease on SQLite", async (sandbox) => {
  const mac = (monotonicMs: number, uptimeMs: number) =>
    new Worker(sandbox, { platform: 'darwin', bootId: 'boot', clocks: { monotonicMs, uptimeMs } })
  const [holder, early, late] = [
    mac(100_030, 100_000),
    mac(100_050, 101_000),
    mac(100_930, 101_000),
  ]
  assert.equal(await holder.call('acquire("job", { ttlMs: 900 })'), 'held')
  assert.equal(await early.call('acquire("job")'), 'absent')
  assert.equal(await late.call('acquire("job")'), 'held')
})

test('processes can create a SQLite file together', async (sandbox) => {
  const workers = [1, 2, 3, 4].map(() => new Worker(sandbox, WINDOWS))
  for (let round = 0; round < 10; round++) {
    const call = `open("sqlite:${round}/locks.db").then((engine) => engine.close())`
    const errors = await Promise.all(workers.map((worker) => worker.call(call)))
    assert.deepEqual(errors, [null, null, null, null])
  }
})

test('a release wakes a waiter on SQLite through its file watcher', async (sandbox) => {
  const [holder, waiter] = [new Worker(sandbox, WINDOWS), new Worker(sandbox, WINDOWS)]
  assert.equal(await holder.call('acquire("job")'), 'held')
  assert.equal(await waiter.call('acquire("job", { wait: true })'), 'waiting')
  const before = Number(await waiter.call('wakeUps'))
  assert.equal(await holder.call('release("job")'), true)
  await waitFor('the wake-up', () => waiter.call(`wakeUps > ${before}`))
})

test(
  'a sqlite: URL can have slashes before a drive letter',
  async (sandbox) => {
    for (const [index, prefix] of ['sqlite://', 'sqlite:///'].entries()) {
      for (const separator of ['/', '\\']) {
        const path = join(sandbox.folder, `${index}-${separator === '/'}.db`)
        const url = prefix + path.replaceAll('\\', separator)
        const args = ['run', 'job', '--url', url, '--', process.execPath, '-e', '0']
        assert.deepEqual(await sandbox.holdfast(args).ended, { code: 0, out: '', err: '' })
        assert.ok(existsSync(path))
      }
    }
  },
  ['win32'],
)
