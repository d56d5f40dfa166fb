// @module-tag full
// @module-tag ecosystem
// @module-tag redis
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, existsSync, readdirSync, readFileSync } from 'node:fs'
import { createServer, type Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { connect } from 'holdfast'
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { ecosystemFolder } from '../support/package/ecosystem.ts'
import { Program } from '../support/processes/program.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const root = fileURLToPath(new URL('../../', import.meta.url))
const path = (file: string): string => join(root, 'examples', file)
/** The same file in a copy that can import the frameworks. */
const runnable = (file: string): string => join(copy, file)

let server: RunningServer
let copy: string

beforeAll(async () => {
  copy = ecosystemFolder()
  cpSync(path('.'), copy, { recursive: true })
  // BullMQ warns of any other policy.
  server = await startServer({ args: ['--maxmemory-policy', 'noeviction'] })
})
afterAll(() => server.stop())

describe.each(['fastify', 'express'])('examples/%s', (framework) => {
  async function start(): Promise<{ program: Program; url: string }> {
    const program = new Program(runnable(`${framework}/server.mjs`), [server.url, '0'])
    const [, url = ''] = await program.waitForLine(/^listening on (\S+)/)
    return { program, url }
  }

  it('serves one request per user at a time across two servers, and returns 409 to others', async () => {
    const [one, two] = await Promise.all([start(), start()])
    await using _ = one.program
    await using __ = two.program
    const post = async (url: string, user: number, ms: number) => {
      const reply = await fetch(`${url}/users/${user}/export?ms=${ms}`, { method: 'POST' })
      return { status: reply.status, body: (await reply.json()) as { fence?: number } }
    }
    const long = post(one.url, 7, 3000)
    const held = () => server.call('exists', 'holdfast:export:7')
    await until(held, { what: 'the first request to have the lock' })
    const busy = await fetch(`${two.url}/users/7/export`, { method: 'POST' })
    expect([busy.status, busy.headers.get('retry-after')]).toEqual([409, '1'])
    expect((await post(two.url, 8, 1)).status).toBe(200)

    // A stopping server finishes in-flight requests, and the lock is free immediately.
    const ended = one.program.end('SIGTERM')
    const first = await long
    expect([first.status, await ended]).toEqual([200, 0])
    const next = await post(two.url, 7, 1)
    expect(next.status).toBe(200)
    expect(next.body.fence).toBeGreaterThan(first.body.fence ?? Number.POSITIVE_INFINITY)
    expect(await two.program.end('SIGTERM')).toBe(0)
  })
})

it('keeps a service that starts during an outage running until the server is back', async () => {
  await using own = await startServer()
  await own.kill()
  const url = `${own.url}?requestTimeoutMs=1000`
  await using web = new Program(runnable('express/server.mjs'), [url, '0'])
  await using candidate = new Program(runnable('election/candidate.mjs'), [url, 'a'])
  await using job = new Program(runnable('schedule/report.mjs'), [url, '* * * * * *'])
  const [, address] = await web.waitForLine(/^listening on (\S+)/)
  const post = async () =>
    (await fetch(`${address}/users/7/export?ms=1`, { method: 'POST' })).status
  await job.waitForLine(/^scheduled$/)
  expect(await post()).toBe(503)
  // Long enough for the first calls of the other programs to fail too.
  await new Promise((resolve) => setTimeout(resolve, 3000))

  await own.start()
  await until(async () => (await post()) === 200, { what: 'an export', timeoutMs: 60_000 })
  await candidate.waitForLine(/^I lead, /, 60_000)
  await job.waitForLine(/Z finished$/, 60_000)
})

describe('examples/bullmq', () => {
  it('completes all jobs, and never runs two of one account concurrently', async () => {
    const workers = [1, 2].map(() => new Program(runnable('bullmq/worker.mjs'), [server.url]))
    await using _ = workers[0] as Program
    await using __ = workers[1] as Program
    await Promise.all(workers.map((worker) => worker.waitForLine(/^ready$/)))
    await using adder = new Program(runnable('bullmq/add.mjs'), [server.url, '12'])
    expect(await adder.end(), adder.lines.join('\n')).toBe(0)
    const ended = () => workers.flatMap((worker) => worker.all(/^\S+ end (\d+) \w+$/))
    await until(() => ended().length === 12, { what: '12 jobs to end', timeoutMs: 30_000 })
    expect(new Set(ended().map(([, job]) => job)).size).toBe(12)
    expectNoOverlap(workers.flatMap((worker) => worker.lines))
    for (const worker of workers) expect(await worker.end('SIGTERM')).toBe(0)
    expect(workers.flatMap((worker) => worker.all(/^failed/))).toEqual([])
  })

  /** Per account, each job starts after the previous one ended, in any process. */
  function expectNoOverlap(lines: readonly string[]): void {
    const jobs = new Map<string, { account: string; begin: string; end: string }>()
    for (const line of lines) {
      const [, at = '', what, job = '', account = ''] =
        /^(\S+) (begin|end) (\d+) (\w+)/.exec(line) ?? []
      if (what === 'begin') jobs.set(job, { account, begin: at, end: '' })
      else if (what === 'end') jobs.set(job, { account, begin: '', ...jobs.get(job), end: at })
    }
    for (const name of ['north', 'south', 'west']) {
      const ofOne = [...jobs.values()]
        .filter(({ account }) => account === name)
        .sort((one, other) => one.begin.localeCompare(other.begin))
      expect(ofOne).toHaveLength(4)
      for (const [at, { begin }] of ofOne.entries()) {
        const before = ofOne[at - 1]?.end ?? ''
        expect(begin >= before, `${begin} comes after ${before}`).toBe(true)
      }
    }
  }
})

describe('examples/election', () => {
  it('leads again after an outage that outlasts the request timeout', async () => {
    await using own = await startServer()
    await using candidate = new Program(runnable('election/candidate.mjs'), [own.url, 'a'])
    await candidate.waitForLine(/^I lead, /)
    await own.kill()
    await candidate.waitForLine(/^My term has ended/)
    await new Promise((resolve) => setTimeout(resolve, 8000))
    candidate.lines.length = 0
    await own.start()
    await candidate.waitForLine(/^I lead, /)
    expect(await candidate.end('SIGTERM')).toBe(0)
  })

  it('elects a new leader after the leader is killed', async () => {
    const candidates = ['a', 'b', 'c'].map((name) => ({
      name,
      program: new Program(runnable('election/candidate.mjs'), [server.url, name]),
    }))
    try {
      const leaders = (without?: string) =>
        candidates
          .filter(({ name }) => name !== without)
          .filter(({ program }) => program.all(/^I lead, /).length > 0)
      const [first] = await until(() => leaders().length && leaders(), { what: 'a leader' })
      if (first === undefined) throw new Error('nobody leads')
      const others = candidates.filter(({ name }) => name !== first.name)
      const announcement = new RegExp(`^${first.name} leads$`)
      await Promise.all(others.map(({ program }) => program.waitForLine(announcement)))
      await first.program.end('SIGKILL')
      const [second] = await until(() => leaders(first.name).length && leaders(first.name), {
        what: 'the next leader',
        timeoutMs: 20_000,
      })
      const fence = (program?: Program) => Number(program?.all(/^I lead, fence (\d+)/)[0]?.[1])
      expect(fence(second?.program)).toBeGreaterThan(fence(first.program))
      expect(leaders(first.name)).toHaveLength(1)
      await Promise.all(
        others.map(({ program }) => program.waitForLine(new RegExp(`^${second?.name} leads$`))),
      )
      for (const { program } of others) expect(await program.end('SIGTERM')).toBe(0)
    } finally {
      for (const { program } of candidates) await program[Symbol.asyncDispose]()
    }
  })
})

describe('examples/shutdown', () => {
  it('hands off the lock on shutdown, and removes the queue entry of a stopped waiter', async () => {
    const start = () => new Program(runnable('shutdown/worker.mjs'), [server.url])
    const queueLength = async () => Number(await server.call('zcard', '{holdfast:import}~line'))
    await using first = start()
    await first.waitForLine(/^step 1 done$/)
    await using waiter = start()
    await until(async () => (await queueLength()) === 1, { what: 'the waiter to join the queue' })
    await using second = start()
    await until(async () => (await queueLength()) === 2, { what: 'the second to join the queue' })

    expect(await waiter.end('SIGTERM')).toBe(0)
    expect(waiter.lines.slice(-3)).toEqual(['SIGTERM: finishing', 'cancelled', 'stopped'])
    expect(await queueLength()).toBe(1)

    const left = Number(await server.call('pttl', 'holdfast:import'))
    expect(left).toBeGreaterThan(30_000)
    expect(await first.end('SIGTERM')).toBe(0)
    // The order of the lines shows that the running step finished before the release.
    expect(first.lines.slice(-3)).toEqual([
      'SIGTERM: finishing',
      expect.stringMatching(/^step \d+ done$/),
      'stopped',
    ])
    // Far less than what was left of the lease.
    await second.waitForLine(/^holding/, 15_000)
    expect(await second.end('SIGTERM')).toBe(0)
    expect(await server.call('exists', 'holdfast:import')).toBe(0)
  })
})

describe('examples/nestjs', () => {
  let built: string

  beforeAll(async () => {
    built = runnable('nestjs/dist')
    const tsc = join(root, 'node_modules/typescript/bin/tsc')
    await promisify(execFile)(process.execPath, [tsc, '-p', runnable('nestjs'), '--outDir', built])
  })

  it('does not report invoices as being sent during a recovery pause', async () => {
    await using restarted = await startServer()
    const url = `${restarted.url}?afterFailover=wait`
    await using holdfast = await connect(url, { ttlMs: 60_000, requestTimeoutMs: 60_000 })
    const { InvoicesService } = await import(join(built, 'invoices.service.js'))
    const sending = new InvoicesService(holdfast).send('2026-11')
    await expect(sending).rejects.toMatchObject({ status: 503 })
  })

  it('provides Holdfast, and closes it with the application', async () => {
    const env = { HOLDFAST_URL: server.url }
    await using program = new Program(join(built, 'main.js'), [], env)
    expect(await program.end(), program.lines.join('\n')).toBe(0)
    const said = program.lines.filter((line) => !/HoldfastWarning|--trace-warnings/.test(line))
    expect(said.slice(0, 2).sort()).toEqual([
      'already in progress',
      expect.stringMatching(/^sent, fence \d+$/),
    ])
    expect(said.slice(2)).toEqual([
      expect.stringMatching(/^sent, fence \d+$/),
      'reminded of 2026-11, 1 at a time',
      'reminded of 2026-11, 1 at a time',
      'closed',
    ])
  })
})

describe('examples/tenants', () => {
  it('makes no payment without its key', async () => {
    const { pay } = await import(runnable('tenants/src/payments.ts'))
    const db = { transaction: vi.fn() }
    await expect(pay(db, { tenant: 'acme', amount: 5 })).rejects.toThrow('needs')
    expect(db.transaction).not.toHaveBeenCalled()
  })
})

describe('examples/rate', () => {
  let api: Server
  let inFlight = 0
  let most = 0

  beforeAll(async () => {
    api = createServer((_, response) => {
      inFlight += 1
      most = Math.max(most, inFlight)
      setTimeout(() => {
        inFlight -= 1
        response.end()
      }, 30)
    }).listen(0, '127.0.0.1')
    await once(api, 'listening')
  })
  afterAll(() => void api.close())

  it('limits both the concurrency and the rate of three processes', async () => {
    const url = `http://127.0.0.1:${(api.address() as AddressInfo).port}`
    const start = performance.now()
    const programs = [1, 2, 3].map(
      () => new Program(runnable('rate/calls.mjs'), [server.url, url, '5']),
    )
    for (const program of programs) {
      expect(await program.end(), program.lines.join('\n')).toBe(0)
      expect(program.lines).toContain('5 of 5 calls returned 200')
    }
    expect(most).toBeLessThanOrEqual(4)
    expect(most).toBeGreaterThan(0)
    // 15 calls, 4 in each period of 500 ms: the last ones come three periods after the first.
    expect(performance.now() - start).toBeGreaterThan(1500)
  })
})

describe('examples/README.md', () => {
  it('links every example folder, and no missing file', () => {
    const page = readFileSync(path('README.md'), 'utf8')
    const links = [...page.matchAll(/\]\(([^)#]+)[^)]*\)/g)].map(([, link = '']) => link)
    for (const link of links) expect(existsSync(path(link)), link).toBe(true)
    const folders = readdirSync(path('.'), { withFileTypes: true })
      .filter((entry) => entry.isDirectory())
      .map(({ name }) => name)
    for (const folder of folders) {
      expect(
        links.some((link) => link.startsWith(`${folder}/`)),
        folder,
      ).toBe(true)
    }
  })
})
