// @module-tag redis
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { startProxy } from '../../../support/network/proxy.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { TIMEOUTS } from './support.ts'

/** A primary whose replicas keep acknowledging an old offset, until their link is healed. */
async function startLagging(replicas: 1 | 2 = 1) {
  await using stack = new AsyncDisposableStack()
  const primary = stack.use(await startServer())
  const startReplica = async () => {
    const link = stack.use(await startProxy({ targetPort: primary.port, opaque: true }))
    const args = ['--replicaof', link.host, `${link.port}`]
    return { link, replica: stack.use(await startServer({ args })) }
  }
  const { link, replica } = await startReplica()
  const other = replicas === 2 ? await startReplica() : undefined
  const isOnline = async () => {
    await primary.call('incr', 'writes')
    return (await primary.cli('info')).match(/online,offset=[1-9]/g)?.length === replicas
  }
  await until(isOnline, { what: 'the replica', everyMs: 100 })
  const holdfast = stack.use(await connect(primary.url, TIMEOUTS))
  link.blackHole('replies')
  other?.link.blackHole('replies')
  return Object.assign(stack.move(), { primary, link, replica, holdfast })
}

/** Includes the earlier calls of this function. */
async function infoCalls(primary: RunningServer): Promise<number> {
  return Number(/info:calls=(\d+)/.exec(await primary.cli('info', 'commandstats'))?.[1])
}

/** Waits until no client polls the replicas' offsets. */
async function untilUnpolled(primary: RunningServer): Promise<void> {
  const isQuiet = async () => {
    const before = await infoCalls(primary)
    await sleep(1000)
    return (await infoCalls(primary)) === before + 1
  }
  await until(isQuiet, { what: 'the polls to end' })
}

it('a job keeps its pace while a replica lags', async () => {
  await using lagging = await startLagging()
  const ticks: number[] = []
  schedule(
    lagging.holdfast,
    'sync',
    { everyMs: 1000 },
    ({ tick }) => void ticks.push(tick.getTime()),
  )
  // A run that waited for the replica would take 4 s.
  await until(() => ticks.some((tick, index) => ticks[index + 2] === tick + 2000), {
    what: 'three ticks in a row',
  })
})

it('the first write after a replica has caught up waits for it', async () => {
  await using lagging = await startLagging()
  const { primary, link, replica, holdfast } = lagging
  await holdfast.once('during the lag', () => 1)
  link.heal({ stuck: 'deliver' })
  link.delay({ replyMs: 300 })
  await untilUnpolled(primary)
  await holdfast.once('payment', () => 1)
  expect(await replica.call('keys', '*result*payment')).toHaveLength(1)
})

it('a write waits for a replica that has caught up, while another still lags', async () => {
  await using lagging = await startLagging(2)
  const { primary, link, replica, holdfast } = lagging
  await holdfast.once('during the lag', () => 1)
  link.heal({ stuck: 'deliver' })
  const written = Number(/master_repl_offset:(\d+)/.exec(await primary.cli('info'))?.[1])
  const hasCaughtUp = async () => {
    const offsets = (await primary.cli('info')).matchAll(/online,offset=(\d+)/g)
    return offsets.some(([, offset]) => Number(offset) >= written)
  }
  await until(hasCaughtUp, { what: 'the replica to catch up' })
  let expected = (await infoCalls(primary)) + 2
  await until(async () => (await infoCalls(primary)) >= ++expected, { what: 'two polls' })
  link.delay({ replyMs: 300 })
  await holdfast.once('payment', () => 1)
  expect(await replica.call('keys', '*result*payment')).toHaveLength(1)
})

it('a closed instance stops measuring the lag', async () => {
  await using lagging = await startLagging()
  await lagging.holdfast.once('during the lag', () => 1)
  await lagging.holdfast.close()
  await untilUnpolled(lagging.primary)
})
