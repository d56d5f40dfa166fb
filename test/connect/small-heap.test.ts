import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'
import { describe, expect, it } from 'vitest'
import { root } from '../support/package/packed.ts'

/** Queues calls behind a holder until one is refused, and then lets them all run. */
const floodProgram = (call = 'mutex.run(() => void ran++, { timeoutMs: 600_000 })') => `
const { connect } = require('holdfast')
connect('memory:', JSON.parse(process.argv.at(-1))).then(async (holdfast) => {
  const mutex = holdfast.mutex('report')
  const lease = await mutex.acquire()
  let [started, ran, refusal] = [0, 0, undefined]
  const calls = []
  while (refusal === undefined) {
    for (let count = 0; count < 1000; count++, started++) {
      const call = ${call}
      calls.push(call.catch((error) => void (refusal ??= String(error))))
    }
    await new Promise(setImmediate)
  }
  const peakHeapMb = process.memoryUsage().heapUsed / 2 ** 20
  await lease.release()
  await Promise.all(calls)
  await holdfast.close()
  console.log(JSON.stringify({ ran, refusal, peakHeapMb }))
})`

async function flood(flags: string[], options = {}, NODE_OPTIONS = '', call?: string) {
  const args = [...flags, '-e', floodProgram(call), JSON.stringify(options)]
  const env = { ...process.env, NODE_OPTIONS }
  const { stdout } = await promisify(execFile)(process.execPath, args, { cwd: root, env })
  return JSON.parse(stdout)
}

/** Starts all calls in one turn, in a heap of 128 MB, and counts their outcomes. */
async function batch(length: number, call: string) {
  const program = `require('holdfast').connect('memory:').then(async (holdfast) => {
    const [semaphore, work] = [holdfast.semaphore('api', { capacity: 10 }), () => 'done']
    const calls = Array.from({ length: ${length} }, (_, index) => ${call}.catch(({ code }) => code))
    const counts = {}
    for (const outcome of await Promise.all(calls)) counts[outcome] = (counts[outcome] ?? 0) + 1
    console.log(JSON.stringify(counts))
  })`
  const args = ['--max-old-space-size=128', '-e', program]
  return JSON.parse((await promisify(execFile)(process.execPath, args, { cwd: root })).stdout)
}

describe('the default maxPendingCalls', () => {
  it('refuses calls before a small heap is full, and serves those that it accepted', async () => {
    const { ran, refusal } = await flood([], {}, '--max-old-space-size=96')
    expect(ran).toBeGreaterThanOrEqual(24_576)
    expect(refusal).toMatch(/^OverloadError: .*--max-old-space-size.*maxPendingCalls/)
  })

  it.each([
    ['lock calls', undefined, 20_000],
    ['once calls', "holdfast.once('report', () => 1).then(() => void ran++)", 5000],
  ])('refuses %s before a smaller container is full', async (_, call, fitting) => {
    // Node gives every container of up to 512 MB this heap.
    const flags = ['--max-old-space-size=256', '--max-semi-space-size=2']
    const container = 'data:text/javascript,process.constrainedMemory = () => 128 * 2 ** 20'
    const outcome = await flood([...flags, '--import', container], {}, '', call)
    expect(outcome.ran).toBeGreaterThanOrEqual(fitting)
    expect(outcome.refusal).toMatch(/^OverloadError: .*container/)
    expect(outcome.peakHeapMb).toBeLessThan(128 - 48)
  })

  it('accepts a batch that fits', { timeout: 120_000 }, async () => {
    expect(await batch(34_000, 'semaphore.run(work)')).toEqual({ done: 34_000 })
  })

  it.each([
    [10_400, "'key' + index"],
    [24_000, "'key'"],
  ])(
    'completes %i once calls for %s, which cannot all start at once',
    { timeout: 120_000 },
    async (length, key) => {
      expect(await batch(length, `holdfast.once(${key}, work)`)).toEqual({ done: length })
    },
  )

  it('refuses the once calls of a batch that do not fit', { timeout: 120_000 }, async () => {
    const counts = await batch(20_000, "holdfast.once('key' + index, work)")
    expect(counts.done).toBeGreaterThanOrEqual(10_922)
    expect(counts.HOLDFAST_OVERLOADED).toBe(20_000 - counts.done)
  })

  it('refuses a flood of once calls, and serves those that it accepted', async () => {
    const call = "holdfast.once('report', () => 1).then(() => void ran++)"
    const { ran, refusal } = await flood(['--max-old-space-size=96'], {}, '', call)
    expect(ran).toBeGreaterThanOrEqual(6144)
    expect(refusal).toMatch(/^OverloadError: .*--max-old-space-size/)
  })

  it('does so in a worker', { tags: ['full'] }, async () => {
    const resourceLimits = { maxOldGenerationSizeMb: 96 }
    const worker = new Worker(floodProgram(), {
      eval: true,
      argv: ['{}'],
      stdout: true,
      resourceLimits,
    })
    const [output] = await Promise.all([text(worker.stdout), once(worker, 'exit')])
    expect(JSON.parse(output).ran).toBeGreaterThanOrEqual(24_576)
  })

  it('does so with 512 MB', { tags: ['full'] }, async () => {
    expect((await flood(['--max-old-space-size=512'])).ran).toBeGreaterThanOrEqual(131_072)
  })

  it('stays at 250,000 with 1,024 MB', { tags: ['full'] }, async () => {
    expect((await flood(['--max-old-space-size=1024'])).ran).toBe(250_000)
  })

  it('gives way to the option', { tags: ['full'] }, async () => {
    expect(await flood(['--max-old-space-size=128'], { maxPendingCalls: 33_000 })).toMatchObject({
      ran: 33_000,
      refusal: expect.stringContaining('or raise the limit'),
    })
  })
})
