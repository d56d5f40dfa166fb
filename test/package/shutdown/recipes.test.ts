// @module-tag redis
// @module-tag openssl
// @module-tag ecosystem
/** The guides' recipes that worker.test.ts and nestjs.test.ts do not run. */
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { codeOf, edit } from '../../support/docs/blocks.mjs'
import { CLIENTS, HttpLoad } from '../../support/load/http-load.mjs'
import { ecosystemModules } from '../../support/package/ecosystem.ts'
import { root } from '../../support/package/packed.ts'
import { until } from '../../support/until.ts'
import { useProject } from './project.ts'

const deploy = useProject()
const SERVED = { 200: expect.any(Number), ECONNREFUSED: CLIENTS }
const CONNECT = 'connect({ ttlMs: 60_000, requestTimeoutMs: 60_000 })'
const waitFor = (what: string, check: () => unknown) => until(check, { what, timeoutMs: 120_000 })

const SERVER = `
import { createServer } from 'node:http'
import { shutDownOnSignal } from 'holdfast'
const server = createServer(async (_, response) => {
  response.end(await holdfast.mutex(crypto.randomUUID()).run(() => 'done'))
}).listen(process.env.PORT, '127.0.0.1', () => console.log('ready'))
`

it.concurrent.each(['websocket', 'polling'])(
  'moves a socket.io client on %s to the next process',
  async (transport) => {
    const service = await deploy()
    const code = `import { connect } from 'holdfast'
    const holdfast = await ${CONNECT}
    ${SERVER}
    shutDownOnSignal(holdfast, { finishMs: 600_000 })
    ${codeOf('socketIoShutdown')}
    io.on('connection', () => console.log('connected'))`
    await using first = await service.startModule(code)
    const { io } = createRequire(ecosystemModules)('socket.io-client')
    const client = io(service.origin, { transports: [transport] })
    try {
      await waitFor('the client', () => client.connected)
      await using load = new HttpLoad(service.origin)
      await load.warmUp()
      expect([await first.end('SIGTERM'), first.lines]).toEqual([0, ['ready', 'connected']])
      expect(await load.untilRefused()).toEqual(SERVED)
      await using second = await service.startModule(code)
      await second.waitForLine(/^connected$/, 120_000)
    } finally {
      client.close()
    }
  },
)

it.concurrent.each(['SIGTERM', 'SIGINT'] as const)(
  "finishes the jobs and requests of node:cluster's workers on %s",
  async (signal) => {
    const service = await deploy({ JOB: 'outlasting' })
    await using primary = await service.startModule(codeOf('clusterShutdown'), /^working$/)
    await waitFor('both jobs', () => primary.all(/^working$/).length === 2)
    const responses = Array.from({ length: CLIENTS }, async () => {
      return await (await fetch(`${service.origin}/late`)).text()
    })
    await waitFor('the requests', () => primary.all(/^accepted$/).length === CLIENTS)
    expect(await primary.end(signal)).toBe(0)
    expect(await Promise.all(responses)).toEqual(responses.map(() => 'done'))
    expect(new Set(primary.lines)).toEqual(new Set(['listening', 'working', 'accepted', 'closed']))
    expect(await service.runs()).toEqual(['succeeded', 'succeeded'])
  },
)

it.concurrent('fails no request of a leader that leaves close to the shutdown', async () => {
  const service = await deploy()
  const edits = {
    "createHoldfast({ url: 'redis://localhost:6379' })": `await ${CONNECT}`,
    'createHoldfast, shutDownOnSignal': 'connect',
    'shutDownOnSignal(holdfast)': `${SERVER}
      shutDownOnSignal(holdfast, { servers: [server], finishMs: 600_000 })`,
    "8080' },\n)": "8080' },\n).then(() => console.log('resigned'))",
  }
  await using leader = await service.startModule(edit(codeOf('leaderElection'), edits))
  await leader.waitForLine(/^relaying/, 120_000)
  await using load = new HttpLoad(service.origin)
  await load.warmUp()
  expect([await leader.end('SIGTERM'), leader.lines.at(-1)]).toEqual([0, 'resigned'])
  expect(await load.untilRefused()).toEqual(SERVED)
})

it.concurrent('repeats a job that outlasts finishMs in the next process, with retries', async () => {
  const service = await deploy()
  const program = (
    job: string,
  ): string => `import { setTimeout as sleep } from 'node:timers/promises'
    import { connect, shutDownOnSignal } from 'holdfast'
    import { schedule } from 'holdfast/schedule'
    const holdfast = await ${CONNECT}
    shutDownOnSignal(holdfast, { finishMs: 100 })
    schedule(holdfast, 'report', { everyMs: 1000, retries: 1 }, async ({ signal, attempt }) => {
      console.log('attempt ' + attempt)
      ${job}
    })`
  const slow = program('await sleep(600_000, null, { signal })')
  await using first = await service.startModule(slow, /^attempt/)
  expect(await first.end('SIGTERM')).toBe(0)
  await using second = await service.startModule(program(''), /^attempt/)
  expect(second.all(/^attempt (\d)$/)[0]?.[1]).toBe('2')
})

it.concurrent('stops a step of examples/shutdown that outlasts finishMs', async () => {
  const code = edit(readFileSync(join(root, 'examples/shutdown/worker.mjs'), 'utf8'), {
    '{ url }': '{ url: process.env.HOLDFAST_URL, requestTimeoutMs: 60_000 }',
    '25_000': '100',
    'work(200)': 'work(60_000)',
  })
  await using worker = await (await deploy()).startModule(code, /^holding/)
  expect(await worker.end('SIGTERM')).toBe(0)
  expect(worker.lines).not.toContain('step 1 done')
  expect(worker.lines.join()).toContain('closed-during-work')
})
