// @module-tag redis
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { startProxy } from '../../../support/network/proxy.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { TIMEOUTS } from './support.ts'

/** A primary whose replica keeps acknowledging an old offset, until its link is healed. */
async function startLagging() {
  await using stack = new AsyncDisposableStack()
  const primary = stack.use(await startServer())
  const link = stack.use(await startProxy({ targetPort: primary.port, opaque: true }))
  const replica = stack.use(await startServer({ args: ['--replicaof', link.host, `${link.port}`] }))
  const isOnline = async () => {
    await primary.call('incr', 'writes')
    return /online,offset=[1-9]/.test(await primary.cli('info'))
  }
  await until(isOnline, { what: 'the replica', everyMs: 100 })
  const holdfast = stack.use(await connect(primary.url, TIMEOUTS))
  link.blackHole('replies')
  return Object.assign(stack.move(), { primary, link, replica, holdfast })
}

/** Waits until no client polls the replicas' offsets. */
async function untilUnpolled(primary: RunningServer): Promise<void> {
  const count = async () =>
    Number(/info:calls=(\d+)/.exec(await primary.cli('info', 'commandstats'))?.[1])
  const isQuiet = async () => {
    const before = await count()
    await sleep(1000)
    return (await count()) === before + 1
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

it('a closed instance stops measuring the lag', async () => {
  await using lagging = await startLagging()
  await lagging.holdfast.once('during the lag', () => 1)
  await lagging.holdfast.close()
  await untilUnpolled(lagging.primary)
})
