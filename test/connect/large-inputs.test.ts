import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { describe, expect, it } from 'vitest'
import { root } from '../support/package/packed.ts'

/** Runs the body of an async function in a process with a small heap, and returns its result. */
async function inHeapOf<T>(megabytes: number, body: string): Promise<T> {
  const program = `
    const { connect } = require('holdfast')
    const { nextTicks, runTick, scheduleEach } = require('holdfast/schedule')
    const text = (length) => Buffer.alloc(length, 'x').toString('latin1')
    const names = (length) => Array.from({ length }, (_, index) => 'row:' + index)
    const heap = () => (gc(), process.memoryUsage().heapUsed)
    const work = () => {}
    connect('memory:', { ttlMs: 600_000 }).then(async (holdfast) => {
      console.log(JSON.stringify(await (async () => { ${body} })()))
      await holdfast.close()
    })`
  // V8's background threads and timed marking steps would make the heap's size depend on the load.
  const args = [
    `--max-old-space-size=${megabytes}`,
    '--expose-gc',
    '--single-threaded',
    '--no-incremental-marking',
    '-e',
    program,
  ]
  return JSON.parse((await promisify(execFile)(process.execPath, args, { cwd: root })).stdout)
}

describe('the memory of many locks', () => {
  /** How many times more heap ten times the locks take. `hold(count, work)` holds them. */
  const growth = (count: number, hold: string): Promise<number> =>
    inHeapOf(
      1024,
      `const hold = ${hold}
      const cost = async (count) => {
        const before = heap()
        return (await hold(count, heap)) - before
      }
      await cost(${count})
      const small = await cost(${count})
      return (await cost(${10 * count})) / small`,
    )

  it.each([
    ['all', 500, '(count, work) => holdfast.all(names(count)).run(work)'],
    [
      'nested run calls',
      300,
      `function nest(count, work) {
        return count === 0 ? work() : holdfast.mutex('row:' + count).run(() => nest(count - 1, work))
      }`,
    ],
    [
      'an all inside another',
      200,
      `(count, work) => holdfast.all(names(count)).run(() =>
        holdfast.all(names(count).map((name) => 'inner:' + name)).run(work))`,
    ],
  ])('grows linearly for %s', async (_, count, hold) => {
    const factor = await growth(count, hold)
    expect(factor).toBeGreaterThan(5)
    expect(factor).toBeLessThan(15)
  })

  it('lets all wait for the last of 30,000 names in a heap of 320 MB', async () => {
    const body = `
      const last = await holdfast.mutex('z').acquire()
      const held = holdfast.all([...names(29_999), 'z']).run((lease) => lease.fences.size)
      while ((await holdfast.inspect('z')).waiting === 0) await new Promise(setImmediate)
      await last.release()
      return await held`
    expect(await inHeapOf(320, body)).toBe(30_000)
  })
})

it('once stores a result of 500,000 numbers in a heap of 14 MB', async () => {
  const body = "return (await holdfast.once('a', () => Array(500_000).fill(1))).length"
  expect(await inHeapOf(14, body)).toBe(500_000)
})

describe('in a heap of 128 MB', () => {
  it('once refuses a result far past its limit, and does not repeat the work', async () => {
    const body = `
      const file = Buffer.alloc(20_000_000, 200)
      const page = text(1_000_000)
      const results = {
        buffer: file,
        inArray: [1, file],
        nested: { report: { files: [{ file }] } },
        fromToJson: { toJSON: () => file },
        chunks: Array(40).fill(file.subarray(0, 500_000)),
        bytes: new Uint8Array(file.buffer),
        floats: { vector: new Float32Array(file.buffer) },
        string: text(30_000_000),
        pages: Array(400).fill(page),
      }
      const outcomes = {}
      for (const [key, value] of Object.entries(results)) {
        let runs = 0
        const call = () => holdfast.once(key, () => (runs++, value)).catch((error) => error)
        const [first, second] = [await call(), await call()]
        outcomes[key] = [String(first), second.name, first.result === value, runs]
      }
      return outcomes`
    const outcomes = Object.entries(await inHeapOf<object>(128, body))
    expect(outcomes).toHaveLength(9)
    const error = expect.stringMatching(/^ResultError: .*limit of 1048576 bytes/)
    for (const [key, outcome] of outcomes) {
      expect(outcome, key).toEqual([error, 'ResultError', true, 1])
    }
  })

  it('getOrCreate returns a large Buffer, which it does not encode', async () => {
    const body = `
      const file = Buffer.alloc(20_000_000, 200)
      return (await holdfast.mutex('a').getOrCreate({ get: work, create: () => file })) === file`
    expect(await inHeapOf(128, body)).toBe(true)
  })

  it('an input far past its limit is refused with that limit', async () => {
    const bytes = (option: string, limit = 1024): string =>
      `${option} must be at most ${limit} bytes`
    const calls = {
      'holdfast.mutex(huge)': bytes('name'),
      'holdfast.all([huge])': bytes('name'),
      'holdfast.once(huge, work)': bytes(''),
      "holdfast.once('a', work, { fingerprint: huge })": bytes('fingerprint', 131_072),
      "holdfast.mutex('a').ownedBy(huge)": bytes('owner'),
      "holdfast.mutex('a', { label: huge })": 'label must be at most 200 characters',
      "holdfast.election('a').campaign({ note: huge })": bytes('note'),
      "connect('memory:', { namespace: huge })": bytes('namespace', 100),
      'holdfast.list({ prefix: huge })': bytes('prefix'),
      'holdfast.status({ prefix: huge })': bytes('prefix'),
      'holdfast.jobs({ prefix: huge })': bytes('prefix'),
      'holdfast.list({ limit: 1e9 })': 'to 10000,',
      "holdfast.semaphore('a', { capacity: 2 ** 53 })": 'to 2147483647,',
      'nextTicks({ cron: huge })': bytes('cron'),
      "nextTicks({ cron: '* * * * *' }, 1e9)": 'to 1000,',
      [`new Promise((_, onError) => scheduleEach(holdfast, 'rows', {
        list: () => Array.from({ length: 500_000 }, (_, id) => ({ id, cron: null })), onError }, work))`]:
        '50000',
    }
    const body = `
      const huge = text(50_000_000)
      const errors = []
      for (const call of [${Object.keys(calls)
        .map((call) => `async () => ${call}`)
        .join()}]) {
        errors.push(await call().then(() => 'accepted', String))
      }
      return errors`
    const errors = await inHeapOf<string[]>(128, body)
    expect(errors).toEqual(Object.values(calls).map((limit) => expect.stringContaining(limit)))
    for (const error of errors) expect(error).toMatch(/^RangeError: .{1,400}$/)
  })

  it('a huge job error is cut, and the run is recorded as failed', async () => {
    const body = `
      const many = Array.from({ length: 100_000 }, () => ({ message: 'member' }))
      const errors = [
        new Error('amqp://mq:5672/' + text(30_000_000)),
        new AggregateError(many, 'many', { cause: many.reduce((cause) => ({ cause })) }),
      ]
      const runs = []
      for (const [index, error] of errors.entries()) {
        const failed = runTick(holdfast, 'job' + index, { everyMs: 60_000 }, () => Promise.reject(error))
        await failed.catch(work)
        const [run] = (await holdfast.job('job' + index)).runs
        runs.push([run.outcome, JSON.stringify(run).length < 5000])
      }
      return runs`
    expect(await inHeapOf(128, body)).toEqual([
      ['failed', true],
      ['failed', true],
    ])
  })

  it('forceRelease accepts a million fencing tokens', async () => {
    const body = `
      const lease = await holdfast.mutex('a').acquire()
      const only = Array.from({ length: 1_000_000 }, (_, index) => lease.fence + index)
      await holdfast.forceRelease('a', { only })
      return await holdfast.inspect('a')`
    expect(await inHeapOf(128, body)).toBeNull()
  })
})
