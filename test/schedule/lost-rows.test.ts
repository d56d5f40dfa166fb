// @module-tag redis
import { connect } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import { withTimeWindows } from 'holdfast/testing'
import { expect, it } from 'vitest'
import { warningsOf } from '../support/jobs/jobs.ts'
import { startCluster } from '../support/servers/cluster.ts'
import { detachReplicas, startSentinel } from '../support/servers/sentinel.ts'
import { startServer, untilReplicated } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

interface Deployment extends AsyncDisposable {
  readonly url: string
  /** Makes sure that `fail` loses every later write. */
  stopReplication(): Promise<void>
  fail(): Promise<void>
}

/** The hash tag keeps all rows on one shard. */
const FAMILY = '{digest}'

async function single(): Promise<Deployment> {
  const server = await startServer()
  return {
    url: server.url,
    stopReplication: async () => {},
    fail: () => server.restart({ keepData: false }),
    [Symbol.asyncDispose]: () => server.stop(),
  }
}

async function sentinel(): Promise<Deployment> {
  const group = await startSentinel({ replicas: 1, sentinels: 1 })
  const primary = await group.primary()
  return {
    url: `redis+sentinel://127.0.0.1:${group.addresses[0]?.port}/${group.name}`,
    stopReplication: () => untilReplicated(primary).then(() => detachReplicas(primary)),
    fail: () => primary.kill().then(async () => void (await group.promoted(primary))),
    [Symbol.asyncDispose]: () => group.stop(),
  }
}

async function cluster(): Promise<Deployment> {
  const nodes = await startCluster({ replicas: 1 })
  const { server: primary } = await nodes.primaryOf(FAMILY)
  return {
    url: `redis+cluster://${nodes.addresses.map(({ host, port }) => `${host}:${port}`).join()}`,
    stopReplication: () => untilReplicated(primary).then(() => detachReplicas(primary)),
    fail: () => primary.kill().then(() => nodes.promoted(primary)),
    [Symbol.asyncDispose]: () => nodes.stop(),
  }
}

/** The server loses the histories of three daily rows, within `leadMs` before their tick. */
function loseRowsBeforeTick(start: () => Promise<Deployment>, leadMs: number): Promise<void> {
  return withTimeWindows(async ({ scale, openWindow }) => {
    await using deployment = await start()
    const warnings: string[] = []
    await using holdfast = warningsOf(await connect(deployment.url), warnings)
    await deployment.stopReplication()
    const beforeTick = openWindow(leadMs * scale)
    const tick = new Date(Date.now() + leadMs * scale + 3000)
    const cron = `${tick.getUTCSeconds()} ${tick.getUTCMinutes()} ${tick.getUTCHours()} * * *`
    const rows = [1, 2, 3].map((id) => ({ id, cron }))
    const runs: number[] = []
    // A row that is held back waits for 75 s after the tick, and so outlasts this test.
    const options = { list: () => rows, refreshMs: 60_000, onError: () => {} }
    scheduleEach(holdfast, FAMILY, options, ({ row }) => void runs.push(row.id))
    await until(async () => (await holdfast.jobs()).length === 3, { what: 'the histories' })
    await deployment.fail()
    await beforeTick(async () => {
      await until(async () => await holdfast.recovery().catch(() => null), { what: 'the pause' })
      expect([runs, Date.now() < tick.getTime() - 2000]).toEqual([[], true])
    })
    expect(await holdfast.jobs()).toEqual([])

    await until(() => runs.length >= 3, {
      what: 'the runs',
      timeoutMs: tick.getTime() + 60_000 - Date.now(),
    })
    await holdfast.close({ finishMs: 10_000 })
    expect(runs.toSorted((a, b) => a - b)).toEqual([1, 2, 3])
    expect(warnings.filter((text) => text.startsWith('job-'))).toEqual([])
  })
}

const TITLE = 'runs a tick that falls due after the recovery when the pause ends'

it(`${TITLE}, after an empty restart`, { timeout: 240_000 }, () => loseRowsBeforeTick(single, 3000))

it(`${TITLE}, on Sentinel`, { tags: ['full'], timeout: 240_000 }, () =>
  loseRowsBeforeTick(sentinel, 15_000),
)

it(`${TITLE}, on a Cluster`, { tags: ['full'], timeout: 240_000 }, () =>
  loseRowsBeforeTick(cluster, 15_000),
)
