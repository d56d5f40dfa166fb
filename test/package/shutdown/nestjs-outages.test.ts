// @module-tag redis
// @module-tag openssl
/** The shutdown of a NestJS application whose job or leader an outage has hit. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { it } from 'vitest'
import { codeOf } from '../../support/docs/blocks.mjs'
import { startProxy } from '../../support/network/proxy.ts'
import { root } from '../../support/package/packed.ts'
import { Program } from '../../support/processes/program.ts'
import { inStallWindow } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { useProject } from './project.ts'

const deploy = useProject(join(root, 'node_modules'))

const HOOKS = ['destroyed', 'shut down']
const WAIT = { timeoutMs: 120_000, everyMs: 100 }

/** The application's own lines, without warnings. */
const said = (program: Program): string[] => program.all(/^> (.*)/).map(([, line]) => line!)

/** Decorators are applied by hand, because Node cannot run their syntax. */
function application(methods: string, decorators = ''): string {
  return `
import events from 'node:events'
import { NestFactory } from '@nestjs/core'
import { HOLDFAST, HoldfastModule, Scheduled } from 'holdfast/nestjs'

const say = (line) => console.log('>', line)
class Service {
  ${methods}
  onModuleDestroy() {
    say('destroyed')
  }
  onApplicationShutdown() {
    say('shut down')
  }
}
${decorators}
const imports = [HoldfastModule.forRoot({ finishMs: 600_000 })]
const module = { module: class App {}, imports, providers: [Service] }
const app = await NestFactory.createApplicationContext(module, { logger: ['error', 'warn'] })
${codeOf('nestjsShutdown')}
console.log('ready')
`
}

/** Its method ignores the signal, and returns at SIGUSR2. */
const JOB = application(
  `async sendAll({ signal }) {
    const finished = events.once(process, 'SIGUSR2')
    signal.addEventListener('abort', () => say('aborted'))
    say('started')
    await finished
    say('ended')
  }`,
  `const descriptor = Object.getOwnPropertyDescriptor(Service.prototype, 'sendAll')
  Scheduled('invoices', { cron: '0 6 29 2 *', timezone: 'UTC' })(Service.prototype, 'sendAll', descriptor)
  Object.defineProperty(Service.prototype, 'sendAll', descriptor)`,
)

it.concurrent('keeps other runs out until a method that outlived its lease ends, even in a shutdown', async ({
  expect,
}) => {
  const service = await deploy()
  const url = new URL(service.url)
  await using link = await startProxy({ targetPort: Number(url.port) })
  await using operator = await connect(service.url, { requestTimeoutMs: 60_000 })
  const holders = async () => (await operator.inspect('invoices'))?.holders ?? []
  const file = join(service.folder, 'invoices.mjs')
  writeFileSync(file, JOB)

  await using first = new Program(file, [], { HOLDFAST_URL: link.url + url.search })
  await until(async () => (await operator.jobs()).length > 0, { what: 'the job', ...WAIT })
  await operator.runJob('invoices')
  await first.waitForLine(/^> started$/, WAIT.timeoutMs)
  const [lost] = await holders()
  await link.refuse()
  link.dropConnections()
  await first.waitForLine(/^> aborted$/, WAIT.timeoutMs)
  await link.accept()
  await until(async () => (await holders()).some(({ fence }) => fence > lost!.fence), {
    what: 'the stand-in',
    ...WAIT,
  })

  await using second = await service.startModule(JOB)
  expect(await operator.runJob('invoices')).toMatchObject({ status: 'queued' })
  first.child.kill('SIGTERM')
  // Longer than the TTL, so the stand-in must also be renewed during the shutdown.
  await sleep(12_000)
  expect([said(first), said(second)]).toEqual([['started', 'aborted'], []])
  expect(await service.runs()).toEqual(['running'])

  expect(await first.end('SIGUSR2')).toBe(0)
  expect((await holders()).filter(({ about }) => about.pid === first.child.pid)).toEqual([])
  expect(said(first)).toEqual(['started', 'aborted', 'ended', ...HOOKS])
  await second.waitForLine(/^> started$/, WAIT.timeoutMs)
  second.child.kill('SIGUSR2')
  await second.waitForLine(/^> ended$/, WAIT.timeoutMs)
  expect(await second.end('SIGTERM')).toBe(0)
  expect(await service.runs()).toEqual(['succeeded', 'interrupted'])
  expect(await holders()).toEqual([])
})

/** The backoff after this many failures is at least `BACKOFF_MS`. */
const FAILURES = 6
const BACKOFF_MS = 5000

const LEADER = `${application('')}
let terms = 0
await app.get(HOLDFAST).election('relay').lead(() => {
  if (++terms === ${FAILURES}) setTimeout(() => say('waited for the backoff'), ${BACKOFF_MS - 500})
  say('term ' + terms)
  throw new Error('The database is down.')
})
say('left the election')
`

it.concurrent("does not wait for a failing leader's backoff", async ({ expect }) => {
  await inStallWindow(1000, async () => {
    const service = await deploy()
    await using operator = await connect(service.url, { requestTimeoutMs: 60_000 })
    await using program = await service.startModule(LEADER, new RegExp(`^> term ${FAILURES}$`))
    await until(async () => (await operator.election('relay').leader()) === null, {
      what: 'the leader to resign',
    })
    expect(await program.end('SIGTERM')).toBe(0)
    expect(said(program).slice(FAILURES)).toEqual(['left the election', ...HOOKS])
    expect(await operator.inspect('relay')).toBeNull()
  })
})
