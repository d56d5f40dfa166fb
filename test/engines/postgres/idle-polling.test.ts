// @module-tag postgresql
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { expect, it, onTestFinished } from 'vitest'
import { startRelay } from '../../../scripts/servers/relay.mjs'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'
import { interceptedPool } from './intercepted-pool.ts'

const cluster = databases()

/** An instance without notifications, and the number of its polls. */
async function openPolling(url: string) {
  const sent = { polls: 0 }
  const pool = interceptedPool(url, (text, send) => {
    if (text.includes('holdfast.look_')) sent.polls += 1
    return send()
  })
  const holdfast = await connect(pool, { commandTimeoutMs: 30_000, direct: false })
  onTestFinished(() => holdfast.close())
  return { holdfast, sent }
}

async function perSecond(count: () => number): Promise<number> {
  const [before, startedAt] = [count(), performance.now()]
  await sleep(3000)
  return ((count() - before) * 1000) / (performance.now() - startedAt)
}

it('opens few connections during an outage, and is granted the lock afterwards', async () => {
  const url = (await cluster.database('outage'))()
  let isDown = false
  await using relay = await startRelay(cluster.server.port, ({ close }) => void (isDown && close()))
  await using holder = await connect(url, { ttlMs: 60_000, commandTimeoutMs: 30_000 })
  await using standby = await connect(relay.urlFor(url), {
    direct: false,
    commandTimeoutMs: 30_000,
  })
  const lease = await holder.mutex('a').acquire()
  const granted = standby.mutex('a').run(() => 'granted', { throughOutages: true })
  await until(async () => (await holder.inspect('a'))?.waiting === 1, { what: 'the waiter' })
  isDown = true
  relay.dropConnections()
  // Five are for polls, and the others for the retries of a renewal.
  expect(await perSecond(() => relay.connections)).toBeLessThan(12)
  isDown = false
  await lease.release()
  expect(await granted).toBe('granted')
})

it('polls slowly only if the queue is idle, and finds every grant', {
  tags: ['full'],
}, async () => {
  const url = (await cluster.database('idle'))()
  await using holder = await connect(url)
  const [idle, moving] = [await openPolling(url), await openPolling(url)]
  const released = { plain: {}, short: { ttlMs: 400 }, unrenewed: { ttlMs: 400, renew: false } }
  const leases = await Promise.all(
    Object.keys(released).map((name) => holder.mutex(name).acquire()),
  )
  await holder.mutex('forced').acquire()
  await holder.mutex('expired').acquire({ ttlMs: 30_000, renew: false })
  const waits = Object.entries({ ...released, forced: {}, expired: {} })
  const granted = waits.map(([name, options]) => idle.holdfast.mutex(name).run(() => name, options))
  const turns = Array.from({ length: 12 }, () => holder.mutex('turns').run(() => sleep(2500)))
  await until(async () => (await holder.inspect('turns'))?.waiting === 11, { what: 'the queue' })
  turns.push(moving.holdfast.mutex('turns').run(() => {}))

  await sleep(23_000)
  const rates = await Promise.all([idle, moving].map(({ sent }) => perSecond(() => sent.polls)))
  expect(rates[0]).toBeLessThanOrEqual(5.5)
  expect(rates[1]).toBeGreaterThan(10)

  const newcomer = idle.holdfast.mutex('plain').run(() => 'granted')
  await Promise.all([...leases.map((lease) => lease.release()), holder.forceRelease('forced')])
  expect(await Promise.all(granted)).toEqual(waits.map(([name]) => name))
  expect(await newcomer).toBe('granted')
  await Promise.all(turns)
})
