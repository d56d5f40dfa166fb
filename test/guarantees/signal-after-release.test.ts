// By default, a release leaves the signal alone, and what Node does with it then logs nothing.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { PassThrough } from 'node:stream'
import { text } from 'node:stream/consumers'
import { setImmediate } from 'node:timers/promises'
import { createHoldfast } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { warningsOf } from '../support/jobs/jobs.ts'

/** Each starts something under the lock, and returns a function that completes it afterwards. */
const USES: Record<string, (signal: AbortSignal) => Promise<() => Promise<string>>> = {
  async 'a response body'(signal) {
    const server = createServer().listen(0, '127.0.0.1')
    onTestFinished(() => server.close().closeAllConnections())
    await once(server, 'listening')
    const fetching = fetch(`http://127.0.0.1:${(server.address() as AddressInfo).port}`, { signal })
    const [, reply] = (await once(server, 'request')) as [unknown, ServerResponse]
    reply.write('do')
    const response = await fetching
    return () => {
      reply.end('ne')
      return response.text()
    }
  },
  async 'a child process'(signal) {
    const child = spawn(process.execPath, ['-e', 'process.stdin.pipe(process.stdout)'], { signal })
    return () => {
      child.stdin.end('done')
      return text(child.stdout)
    }
  },
  async 'a stream'(signal) {
    const stream = new PassThrough({ signal })
    return () => text(stream.end('done'))
  },
  async 'a prefetch'(signal) {
    const prefetch = setImmediate('done', { signal })
    return () => prefetch
  },
}

describe.each(['fulfilled', 'rejected'])('after a %s callback', (status) => {
  it.each(Object.entries(USES))('%s completes', async (_, use) => {
    const warnings: string[] = []
    await using holdfast = warningsOf(createHoldfast({ engine: memory(), ttlMs: 60_000 }), warnings)
    const onAbort = vi.fn()
    let complete: (() => Promise<string>) | undefined
    const call = holdfast.mutex('m').run(async ({ signal }) => {
      signal.addEventListener('abort', onAbort)
      complete = await use(signal)
      if (status === 'rejected') throw new Error('declined')
    })
    expect(await Promise.allSettled([call])).toMatchObject([{ status }])
    expect([await complete!(), onAbort.mock.calls, warnings]).toEqual(['done', [], []])
  })
})
