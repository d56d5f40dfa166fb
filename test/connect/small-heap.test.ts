import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'
import { describe, expect, it } from 'vitest'
import { root } from '../support/packed.ts'

/** Queues calls behind a holder until one is refused, and then lets them all run. */
const PROGRAM = `
const { connect } = require('holdfast')
connect('memory:', JSON.parse(process.argv.at(-1))).then(async (holdfast) => {
  const mutex = holdfast.mutex('report')
  const lease = await mutex.acquire()
  let [started, ran, refusal] = [0, 0, undefined]
  const calls = []
  while (refusal === undefined) {
    for (let count = 0; count < 1000; count++, started++) {
      const call = mutex.run(() => void ran++, { timeoutMs: 600_000 })
      calls.push(call.catch((error) => void (refusal ??= String(error))))
    }
    await new Promise(setImmediate)
  }
  await lease.release()
  await Promise.all(calls)
  await holdfast.close()
  console.log(JSON.stringify({ ran, refusal }))
})`

async function flood(flags: string[], options = {}, NODE_OPTIONS = '') {
  const args = [...flags, '-e', PROGRAM, JSON.stringify(options)]
  const env = { ...process.env, NODE_OPTIONS }
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root, env })
  return JSON.parse(stdout)
}

describe('the default maxPendingCalls', () => {
  it('refuses calls before a small heap is full, and serves those that it accepted', async () => {
    expect(await flood([], {}, '--max-old-space-size=96')).toEqual({
      ran: 24_576,
      refusal: expect.stringMatching(/^OverloadError: .* 24576 calls .*--max-old-space-size/),
    })
  })

  it('does so in a worker', { tags: ['full'] }, async () => {
    const resourceLimits = { maxOldGenerationSizeMb: 96 }
    const worker = new Worker(PROGRAM, { eval: true, argv: ['{}'], stdout: true, resourceLimits })
    const [output] = await Promise.all([text(worker.stdout), once(worker, 'exit')])
    expect(JSON.parse(output).ran).toBe(24_576)
  })

  it('does so with 512 MB', { tags: ['full'] }, async () => {
    expect((await flood(['--max-old-space-size=512'])).ran).toBe(131_072)
  })

  it('stays at 250,000 with 1,024 MB', { tags: ['full'] }, async () => {
    expect((await flood(['--max-old-space-size=1024'])).ran).toBe(250_000)
  })

  it('gives way to the option', { tags: ['full'] }, async () => {
    expect(await flood(['--max-old-space-size=128'], { maxPendingCalls: 33_000 })).toEqual({
      ran: 33_000,
      refusal: expect.stringContaining('or raise maxPendingCalls'),
    })
  })
})
