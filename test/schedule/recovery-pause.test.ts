/** During a recovery pause, a missing lease has not ended: one scenario on each engine that pauses. */
import { join } from 'node:path'
import { connect, type Holdfast } from 'holdfast'
import { describe, type ExpectStatic, it } from 'vitest'
import { Program } from '../support/processes/program.ts'
import { startCluster } from '../support/servers/cluster.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startSentinel } from '../support/servers/sentinel.ts'
import { startServer, untilReplicated } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const WORKER = join(import.meta.dirname, 'hanging-worker.mjs')

/** The hash tag keeps them on one shard of a Cluster. */
const [LIVE, HUNG, DEAD, LOCK] = ['{a}live', '{a}hung', '{a}dead', '{a}lock'] as const

const PATIENT = { requestTimeoutMs: 60_000 }

interface Setup {
  readonly url: string
  /** Stops the server of the locks, awaits `meanwhile`, and restarts or replaces the server. */
  readonly fail: (meanwhile: () => Promise<unknown>) => Promise<void>
}

type Start = (stack: AsyncDisposableStack) => Promise<Setup>

const hostsOf = (addresses: readonly { host: string; port: number }[]): string =>
  addresses.map(({ host, port }) => `${host}:${port}`).join()

const redis: Start = async (stack) => {
  const server = stack.use(await startServer())
  return {
    url: server.url,
    async fail(meanwhile) {
      await server.call('save')
      await server.kill()
      await meanwhile()
      await server.start()
    },
  }
}

const sentinel: Start = async (stack) => {
  const group = stack.use(await startSentinel({ replicas: 1 }))
  return {
    url: `redis+sentinel://${hostsOf(group.addresses)}/${group.name}`,
    async fail(meanwhile) {
      const primary = await group.primary()
      await untilReplicated(primary)
      await primary.kill()
      await meanwhile()
      await group.promoted(primary)
    },
  }
}

const cluster: Start = async (stack) => {
  const group = stack.use(await startCluster({ replicas: 1 }))
  return {
    url: `redis+cluster://${hostsOf(group.addresses)}`,
    async fail(meanwhile) {
      const { server } = await group.primaryOf(LOCK)
      await untilReplicated(server)
      await server.kill()
      await meanwhile()
      await group.promoted(server)
    },
  }
}

const postgres: Start = async (stack) => {
  const server = stack.use(await startPostgres())
  return {
    url: server.url,
    async fail(meanwhile) {
      await server.stop('crash')
      await meanwhile()
      await server.start()
    },
  }
}

const mysql =
  (flavor: 'mysql' | 'mariadb'): Start =>
  async (stack) => {
    const server = stack.use(await startMysql({ flavor }))
    return {
      url: server.url,
      async fail(meanwhile) {
        await server.kill()
        await meanwhile()
        await server.start()
      },
    }
  }

const ENGINES = [
  { name: 'Redis', start: redis, tags: ['redis'] },
  { name: 'PostgreSQL', start: postgres, tags: ['postgresql'] },
  { name: 'Sentinel', start: sentinel, tags: ['redis', 'full'] },
  { name: 'a Cluster', start: cluster, tags: ['redis', 'full'] },
  { name: 'MySQL', start: mysql('mysql'), tags: ['mysql', 'full'] },
  { name: 'MariaDB', start: mysql('mariadb'), tags: ['mariadb', 'full'] },
]

const SCENARIO = 'ends no live run, hides no dead one and undoes no release'

const eventually = <T>(what: string, check: () => T) =>
  until(check, { what, timeoutMs: 90_000, everyMs: 100 })

async function startWorker(url: string, lock: string, ...jobs: string[]): Promise<Program> {
  const worker = new Program(WORKER, [url, lock, ...jobs])
  await worker.waitForLine(/^started/, 60_000)
  return worker
}

async function holderOf(holdfast: Holdfast, name: string) {
  return (await holdfast.inspect(name))?.holders[0]
}

async function outcomeOf(holdfast: Holdfast, name: string): Promise<string | undefined> {
  return (await holdfast.job(name))?.runs[0]?.outcome
}

/** Outlasts every lease that a process had renewed before now. */
async function leasesExpire(): Promise<void> {
  const expiry = performance.now() + 10_000
  await eventually('the leases to expire', () => performance.now() > expiry)
}

async function survivesAnOutage(expect: ExpectStatic, start: Start): Promise<void> {
  await using stack = new AsyncDisposableStack()
  const { url, fail } = await start(stack)
  const worker = stack.use(await startWorker(url, '', LIVE, HUNG))
  const killed = stack.use(await startWorker(url, '', DEAD))
  const first = stack.use(await connect(url, PATIENT))
  for (const name of [LIVE, HUNG, DEAD]) {
    await eventually(`job ${name}`, () => first.job(name))
    await first.runJob(name, { timeoutMs: 0 })
  }
  await eventually('the runs', () => worker.all(/^ran/).length + killed.all(/^ran/).length === 3)
  const { fence } = (await holderOf(first, HUNG))!
  await first.close()

  // No process that could start the pause reaches the server before the reader does.
  worker.child.kill('SIGSTOP')
  await killed.end('SIGKILL')
  await fail(leasesExpire)
  const reader = stack.use(await connect(url, { ...PATIENT, readOnly: true }))
  expect(await reader.inspect(LIVE)).toMatchObject({ holders: [], recovery: { scope: 'server' } })
  const { jobs, problems } = await reader.status()
  expect(jobs).toMatchObject(Array(3).fill({ failed: false, runs: [{ outcome: 'running' }] }))
  expect(problems.map(({ type }) => type)).toEqual(['recovery'])

  const operator = stack.use(await connect(url, PATIENT))
  const rerun = operator.runJob(LIVE, { retryFailed: true, timeoutMs: 0 })
  const release = operator.forceRelease(HUNG, { only: [fence] })
  worker.child.kill('SIGCONT')
  const outcomes = new Set<string | undefined>()
  await eventually('the stand-in', async () => {
    for (const each of [reader, operator]) outcomes.add(await outcomeOf(each, LIVE))
    return await holderOf(reader, LIVE)
  })
  expect([...outcomes]).toEqual(['running'])
  expect(await rerun).toEqual({ status: 'not-failed' })
  expect(await release).toMatchObject({ broken: [{ about: { standsInFor: { fence } } }] })
  expect((await holderOf(operator, HUNG))?.about.standsInFor).toBeUndefined()

  for (const each of [reader, operator])
    await eventually('the dead run', async () => (await outcomeOf(each, DEAD)) === 'interrupted')
  const successor = stack.use(await startWorker(url, '', DEAD))
  await operator.runJob(DEAD, { retryFailed: true, timeoutMs: 0 })
  await eventually('the rerun', async () => (await outcomeOf(reader, DEAD)) === 'succeeded')
  expect(successor.all(/^ran.*/).flat()).toEqual([`ran ${DEAD} 2`])
  expect(worker.all(/^ran {a}live/)).toHaveLength(1)
}

describe.concurrent('a recovery pause', { timeout: 300_000 }, () => {
  for (const { name, tags, start } of ENGINES) {
    it(`${SCENARIO} on ${name}`, { tags }, ({ expect }) => survivesAnOutage(expect, start))
  }

  // A quorum has no jobs.
  for (const [name, count] of [
    ['Redis', 1],
    ['a quorum', 3],
  ] as const) {
    const tags = count === 1 ? ['redis'] : ['redis', 'full']
    it(`lets no released holder reclaim its lease on ${name}`, { tags }, async ({ expect }) => {
      await using stack = new AsyncDisposableStack()
      const servers = await Promise.all(Array.from({ length: count }, () => startServer()))
      for (const server of servers) stack.use(server)
      const url = `${count > 1 ? 'quorum:' : ''}${servers.map((each) => each.url).join()}`
      const operator = stack.use(await connect(url, PATIENT))
      const worker = stack.use(await startWorker(url, LOCK))
      const { fence } = (await holderOf(operator, LOCK))!
      worker.child.kill('SIGSTOP')
      await Promise.all(servers.map((server) => server.restart({ keepData: false })))
      await eventually('the pause', async () => (await operator.inspect(LOCK))?.recovery)

      const release = operator.forceRelease(LOCK)
      const next = operator.mutex(LOCK).acquire({ timeoutMs: 60_000 })
      worker.child.kill('SIGCONT')
      const { broken, recovery } = await release
      expect(recovery).toBeUndefined()
      expect(broken.filter((holder) => holder.fence !== fence)).toEqual([])
      await (await next).renew()
    })
  }
})
