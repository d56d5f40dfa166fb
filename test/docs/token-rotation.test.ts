// @module-tag full
// @module-tag ecosystem
// @module-tag posix
// @module-tag redis
/** The token recipe, with a provider that invalidates a refresh token as soon as it receives it. */
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { transformSync } from 'rolldown/utils'
import { describe, expect, it, onTestFinished } from 'vitest'
import { runCopy } from '../examples/source.ts'
import { codeOf, edit } from '../support/docs/blocks.mjs'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const TIMEOUT_MS = 100_000

/** The first reply waits for `reply()`. */
async function startProvider() {
  let valid = 0
  let reply: (() => void) | undefined
  const server = createServer((request, response) => {
    if (!request.url?.endsWith(`?refresh=${valid}`)) response.writeHead(400).end()
    else if (++valid === 1) reply = () => response.end('1')
    else response.end(String(valid))
  }).listen(0, '127.0.0.1')
  onTestFinished(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return { url, hasRotated: () => valid > 0, reply: () => reply?.() }
}

/** Adds the refresh token as the guide describes, and ends the program once `create` has ended. */
function program(url: string, setup: string, edits: Record<string, string>): string {
  const code = edit(codeOf('tokenRefresh'), {
    'https://api.example.com': url,
    'connect(redis)': 'connect(redis, { ttlMs: 60_000, requestTimeoutMs: 60_000 })',
    'fetch(url': "fetch(url + '?refresh=' + (await redis.get('refresh') ?? 0)",
    'await fencedSet': "await fencedSet(redis, 'refresh', token, { fence })\nawait fencedSet",
    'mutex.getOrCreate(': 'watch(mutex, ',
    ...edits,
  })
  return `${transformSync('recipe.ts', code).code}
    import { shutDownOnSignal } from 'holdfast'
    let creation
    const watch = (mutex, { get, create }) =>
      mutex.getOrCreate({ get, create: (lease) => (creation = create(lease)) })
    ${setup}
    console.log(await accessToken('ann').catch((error) => 'rejected: ' + error.message))
    await Promise.allSettled([creation])
    await holdfast.close()
    redis.disconnect()`
}

interface Interruption {
  readonly setup?: string
  readonly edits?: Record<string, string>
  /** The provider replies after this line. */
  readonly line: RegExp
}

/** Interrupts one refresh, and returns the output of the next, in a new process. */
async function nextRefresh(
  { setup = '', edits, line }: Interruption,
  change: Record<string, string> = {},
) {
  await using redis = await startServer()
  const provider = await startProvider()
  const first = runCopy(program(provider.url, setup, { ...edits, ...change }), redis.url)
  await until(provider.hasRotated, { what: 'the rotation', timeoutMs: TIMEOUT_MS })
  if (setup) first.child.kill('SIGTERM')
  await first.waitForLine(line, TIMEOUT_MS)
  provider.reply()
  expect(await first.end()).toBe(0)
  await redis.call('del', 'token:ann')
  // `close` leaves the lease of a running `create` to expire, which would take a minute here.
  const expire = "await holdfast.forceRelease('lock:token:ann')"
  const next = runCopy(program(provider.url, expire, {}), redis.url)
  await next.end()
  return next.lines
}

describe.each<[string, Interruption]>([
  [
    'close()',
    { setup: "process.once('SIGTERM', () => holdfast.close())", line: /^rejected.*shut down/ },
  ],
  ['a reply after maxHoldMs', { edits: { '35_000': '5000' }, line: /^rejected.*maxHoldMs/ }],
])('%s', (_, interruption) => {
  it('keeps the rotated token', async () => {
    expect(await nextRefresh(interruption)).toEqual(['2'])
  })

  it("loses it if the request has the lease's signal", async () => {
    const change = { '({ fence })': '({ fence, signal })', 'const signal =': '//' }
    expect(await nextRefresh(interruption, change)).toEqual([
      'rejected: The refresh failed with 400.',
    ])
  })
})

it('keeps the rotated token in a graceful shutdown', async () => {
  const setup = `
    shutDownOnSignal(holdfast, { finishMs: 600_000 })
    process.once('SIGTERM', () => console.log('stopping'))`
  expect(await nextRefresh({ setup, line: /^stopping$/ })).toEqual(['2'])
})
