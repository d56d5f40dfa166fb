/**
 * Tests the current runtime on each given engine: acquire, wait, a killed holder, a full disk and
 * a reconnect. Reports success on its last line.
 *
 *   <runtime> runtime.mjs <folder> <url> ...
 *   <runtime> runtime.mjs hold <url> <lock> [bytes]    holds it until it is killed
 */
import { spawn, spawnSync } from 'node:child_process'
import { readFileSync, renameSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { connect } from 'holdfast'

const [first, ...rest] = process.argv.slice(2)
/** Must equal `turns` in runtimes.test.ts. */
const TURNS = 20

/** Replies can be slow when many programs share a CPU. */
const LONG_TIMEOUTS = { commandTimeoutMs: 10_000, requestTimeoutMs: 20_000 }

const script = process.argv[1]
const { bun, deno, node } = process.versions
const runtime = bun ? `Bun ${bun}` : deno ? `Deno ${deno}` : `Node ${node}`

function check(isRight, what) {
  if (!isRight) throw new Error(`${runtime}: ${what}`)
}

/** Starts another process of this runtime that holds the lock. */
async function holder(url, lock, bytes = '') {
  const args = [...(deno ? ['run', '-A'] : []), script, 'hold', url, lock, bytes]
  // Some runtimes die of SIGXFSZ on a write beyond the file size limit, unless it is ignored.
  const line = 'trap "" XFSZ; exec "$@"'
  const child = spawn('/bin/sh', ['-c', line, 'sh', process.execPath, ...args], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  const expectLine = async (expected) => {
    const { value = 'nothing' } = await lines.next()
    check(value === expected, `a holder said ${value} instead of ${expected}`)
  }
  await expectLine('held')
  return { expectLine, kill: () => child.kill('SIGKILL') }
}

async function use(url, folder) {
  const isAlone = url === 'memory:'
  const name = `${url.split(':')[0]}: ${runtime}`
  let holdfast = await connect(url, { ...LONG_TIMEOUTS, ttlMs: 3000 })
  const mutex = holdfast.mutex(name)
  // An uncontended lock uses different statements, so repeat it to exercise them.
  for (let turn = 0; turn < 50; turn++) await mutex.run(() => undefined)
  const before = await mutex.run(({ fence }) => fence)
  const lease = await mutex.acquire()
  check(lease.fence > before, 'a fencing token decreased')
  check((await mutex.tryAcquire()) === null, 'two hold one lock')
  const late = await mutex.acquire({ timeoutMs: 500 }).catch(({ code }) => code)
  check(late === 'HOLDFAST_ACQUIRE_TIMEOUT', `a wait ended with ${late}`)
  const waiting = mutex.acquire({ timeoutMs: 20_000 })
  check(await lease.release(), 'a release found nothing')
  const next = await waiting
  check(next.fence > lease.fence && next.held, 'a waiter was not granted the lock')
  await next.release()
  // All concurrent runtimes share this lock. Without it, they would lose updates.
  for (let turn = 0; !isAlone && turn < TURNS; turn++) {
    await holdfast.mutex('of all').run(() => {
      const file = join(folder, `count-${url.split(':')[0]}`)
      const count = Number(readFileSync(file, 'utf8')) + 1
      writeFileSync(`${file}.${process.pid}`, String(count))
      renameSync(`${file}.${process.pid}`, file)
    })
  }
  if (!isAlone) {
    const dying = await holder(url, name)
    check((await mutex.tryAcquire()) === null, 'another process does not count')
    const successor = mutex.acquire({ timeoutMs: 20_000 })
    dying.kill()
    await (await successor).release()
  }
  await holdfast.close()
  holdfast = await connect(url, LONG_TIMEOUTS)
  const again = await holdfast.mutex(name).tryAcquire()
  check(again !== null && again.fence > next.fence, 'what was released is not free')
  await holdfast.close()
}

/** On a full disk, held leases stay valid and no lock is granted twice. */
async function fill(folder) {
  const url = `sqlite:${join(folder, `full-${runtime.replace(' ', '-')}.db`)}`
  const holdfast = await connect(url, LONG_TIMEOUTS)
  const names = ['a', 'b', 'c']
  for (const name of names) await holdfast.mutex(name).run(() => undefined)
  const child = await holder(url, 'held', String(statSync(`${url.slice(7)}-wal`).size))
  // The child acquires new locks until the disk is full.
  await child.expectLine('full')
  check((await holdfast.mutex('held').tryAcquire()) === null, 'a full disk ended a lease')
  for (const name of names) check(await holdfast.mutex(name).tryAcquire(), `${name} is not free`)
  child.kill()
  await holdfast.close()
}

if (first === 'hold') {
  const [url, lock, bytes] = rest
  const holdfast = await connect(url, { ...LONG_TIMEOUTS, ttlMs: bytes ? 10_000 : 3000 })
  const lease = await holdfast.mutex(lock).acquire()
  console.log('held')
  if (bytes) {
    spawnSync('prlimit', ['--pid', String(process.pid), `--fsize=${bytes}:unlimited`])
    let output = ''
    for (let turn = 0; output === ''; turn++) {
      await holdfast
        // Long names fill the disk sooner.
        .mutex(`${turn}`.padEnd(900))
        .run(() => undefined)
        .catch(({ message }) => {
          output = message
        })
    }
    check(output.includes('the disk is full'), output)
    check(lease.held, 'the lease was lost')
    console.log('full')
  }
  setInterval(() => undefined, 1000)
} else {
  for (const url of rest) await use(url, first)
  if (rest.some((url) => url.startsWith('sqlite:'))) await fill(first)
  console.log(`${runtime}: all is well`)
}
