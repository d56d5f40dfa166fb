/**
 * Checks two replicas of a deployed application. It listens on PORT and connects to HOLDFAST_URL.
 * `POST /api/import` logs "importing" and reads its body under a lock, or responds with 409. A job
 * logs "tick <time>" every few seconds.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { request } from 'node:http'
import { connect } from 'node:net'
import { text } from 'node:stream/consumers'
import { freePort } from '../../scripts/servers/ports.mjs'
import { reaper } from '../../scripts/servers/reaper.mjs'
import { until } from '../../scripts/servers/until.mjs'
import { CLIENTS, HttpLoad } from '../support/load/http-load.mjs'

/**
 * Starts Node with the arguments, and resolves once it serves HTTP.
 * @param {(port: number) => string[]} argsFor
 * @param {string} cwd
 * @param {string} url
 */
export async function startReplica(argsFor, cwd, url) {
  const port = await freePort()
  const host = '127.0.0.1'
  const address = { PORT: String(port), HOST: host, HOSTNAME: host }
  const quiet = { NO_COLOR: '1', NEXT_TELEMETRY_DISABLED: '1', NUXT_TELEMETRY_DISABLED: '1' }
  const settings = { HOLDFAST_URL: url, ADMIN_PASSWORD: 'secret', NEXT_MANUAL_SIG_HANDLE: 'true' }
  const env = { PATH: process.env['PATH'], ...address, ...quiet, ...settings }
  const child = spawn(process.execPath, argsFor(port), { cwd, env })
  reaper.watchProcess(child)
  let log = ''
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (data) => (log += data))
  const replica = {
    child,
    origin: `http://${host}:${port}`,
    log: () => log,
    ticks: () => log.match(/(?<=tick )\S+Z/g) ?? [],
    /** @type {(condition: () => unknown, what: string) => Promise<unknown>} */
    until: (condition, what) =>
      until(condition, { what, timeoutMs: 60_000, everyMs: 20 }).catch((cause) => {
        child.kill('SIGKILL')
        throw new Error(`${cause.message}. The replica logged:\n${log}`, { cause })
      }),
  }
  await replica.until(async () => await (await fetch(replica.origin)).arrayBuffer(), 'a response')
  return replica
}

/** @typedef {Awaited<ReturnType<typeof startReplica>>} Replica */

/**
 * Rejects unless the replicas exclude each other, run each tick once and shut down gracefully.
 * @param {string} main The output's main file, relative to `cwd`.
 * @param {string} cwd
 * @param {string} url
 * @param {(origin: string) => Promise<void>} [checkMore]
 */
export async function checkReplicas(main, cwd, url, checkMore) {
  const start = () => startReplica(() => [main], cwd, url)
  const [one, two] = await Promise.all([start(), start()])
  try {
    await checkExclusion(one, two)
    await checkTicks(one, two, checkMore)
  } finally {
    for (const { child } of [one, two]) child.kill('SIGKILL')
  }
}

/** @type {(one: Replica, two: Replica) => Promise<void>} */
async function checkExclusion(one, two) {
  const headers = { 'content-type': 'application/json' }
  const post = async () =>
    (await fetch(`${two.origin}/api/import`, { method: 'POST', headers, body: '[]' })).status
  // The first replica holds the lock until this body ends.
  const upload = request(`${one.origin}/api/import`, { method: 'POST', headers, agent: false })
  const responded = once(upload, 'response')
  responded.catch(() => undefined)
  upload.write('[')
  await one.until(() => one.log().includes('importing'), 'the lock')
  assert.equal(await post(), 409, two.log())
  upload.end(']')
  const [response] = await responded
  assert.equal(response.resume().statusCode, 200, one.log())
  assert.equal(await post(), 200, two.log())
}

/** @type {(one: Replica, two: Replica, more?: (origin: string) => Promise<void>) => Promise<void>} */
async function checkTicks(one, two, checkMore) {
  const ticks = () => [...one.ticks(), ...two.ticks()]
  const before = ticks().length
  await one.until(() => ticks().length >= before + 3, 'three ticks')
  await checkMore?.(one.origin)
  // The other replica must take over, which shows that both were running the schedule.
  const [busier, other] = one.ticks().length > two.ticks().length ? [one, two] : [two, one]
  await stop(busier, 'SIGTERM')
  const own = other.ticks().length
  await other.until(() => other.ticks().length > own, 'a tick on the remaining replica')
  await stop(other, 'SIGINT')
  assert.deepEqual(ticks(), [...new Set(ticks())])
}

/**
 * Stops the replica under keep-alive load, while an accepted request has not yet reached its lock.
 * @param {Replica} replica
 * @param {NodeJS.Signals} signal
 */
async function stop(replica, signal) {
  const { child, origin } = replica
  const late = connect(Number(new URL(origin).port), '127.0.0.1')
  const head = 'POST /api/import HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n'
  await new Promise((resolve) => late.write(head, resolve))
  const load = new HttpLoad(`${origin}/api/import`, undefined, '[]')
  await load.warmUp()
  child.kill(signal)
  const { 200: served = 0, 409: busy = 0, ...others } = await load.untilRefused()
  assert.deepEqual(others, { ECONNREFUSED: CLIENTS }, replica.log())
  assert.ok(served > 0, `All ${busy} requests found the lock held.`)
  // A second SIGINT would end the wait.
  if (signal === 'SIGTERM') child.kill(signal)
  late.write('Content-Length: 2\r\n\r\n[]')
  assert.match(await text(late), /^HTTP\/1.1 200 /, replica.log())
  await replica.until(() => child.exitCode !== null || child.signalCode, 'the replica to exit')
  assert.equal(child.exitCode, 0, replica.log())
  assert.doesNotMatch(replica.log(), /shutDownOnSignal:/)
}
