// @module-tag mongodb

import { connect, createHoldfast } from 'holdfast'
import { mongodb } from 'holdfast/mongodb'
import { expect, it } from 'vitest'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { enableFailPoint } from '../../support/faults/fail-points.ts'
import { startMongodb } from '../../support/servers/mongodb.ts'
import { until } from '../../support/until.ts'
import { store } from '../records/support.ts'
import {
  captureWarnings,
  findings,
  newClient,
  open,
  openEngine,
  openImpatient,
  relayEventsOfCopy,
  sharedServer,
  TIMEOUTS,
} from './support.ts'

const server = sharedServer({ members: 3 })

it('reports direct connections and a TTL that is shorter than an election', {
  tags: ['full'],
}, async () => {
  const warnings = captureWarnings()
  const primary = await server.running.primary()
  const secondary = server.running.members.find((member) => member !== primary)
  const engine = await openEngine(server.newUrl())
  expect(await findings(engine)).toEqual({})
  expect(await findings(engine, 30_000)).toEqual({
    'election-timeout': expect.stringContaining('warning: Set ttlMs to at least 40000'),
  })
  expect(await findings(await openEngine(primary.url))).toHaveProperty('not-primary')
  const direct = await open(secondary?.url ?? '')
  await until(() => warnings.length > 0, { what: 'the warning' })
  expect(warnings).toEqual([expect.stringContaining('is not the primary')])
  await expect(direct.engine.inspect('a')).rejects.toThrow(/directConnection, remove it/)
})

it('sends no write when it connects to a secondary and diagnoses it', {
  tags: ['full'],
}, async () => {
  const primary = await server.running.primary()
  const secondary = server.running.members.find((member) => member !== primary)
  const client = relayEventsOfCopy(newClient(secondary?.url ?? ''))
  const sent = new Set<string>()
  client.on('commandStarted', ({ commandName }) => sent.add(commandName))
  expect(await findings(await openEngine(client.db('unused')))).toHaveProperty('not-primary')
  expect(sent).toContain('listIndexes')
  expect([...sent].filter((name) => /create|insert|update|modify/i.test(name))).toEqual([])
})

it('warns when it connects if majority writes are not journaled', { tags: ['full'] }, async () => {
  const warnings = captureWarnings()
  await using own = await startMongodb()
  const primary = await own.primary()
  const { config } = await primary.command({ replSetGetConfig: 1 })
  const changed = { version: config.version + 1, writeConcernMajorityJournalDefault: false }
  await primary.command({ replSetReconfig: { ...config, ...changed }, force: true })
  await using _holdfast = await connect(own.url, TIMEOUTS)
  await until(() => warnings.length > 0, { what: 'the warning', timeoutMs: 60_000 })
  expect(warnings).toEqual([expect.stringContaining('writeConcernMajorityJournalDefault')])
})

it('confirms nothing while replication is stopped, even for a client with weak settings', {
  tags: ['full'],
}, async () => {
  const weak = 'w=1&journal=false&readConcernLevel=local&readPreference=nearest'
  const url = `${server.newUrl()}&${weak}`
  const patient = await openEngine(url)
  await store(patient, 'stored')
  const client = newClient(url)
  const engine = await openImpatient(client)
  const primary = await server.running.primary()
  // Unlike freezing the secondaries, this never causes an election.
  const secondaries = server.running.members.filter((member) => member !== primary)
  const stopped = await enableFailPoint(secondaries, 'rsSyncApplyStop')
  try {
    const probes = client.db().collection('probes')
    const writeConcern = { w: 'majority', j: true, wtimeoutMS: 500 } as const
    const isStalled = () => probes.insertOne({}, { writeConcern }).then(() => false, Boolean)
    await until(isStalled, { what: 'replication to stop' })
    await stopped.entered()
    // The client's own settings would acknowledge a write.
    await probes.insertOne({})
    const failure = { code: 'HOLDFAST_ENGINE_FAILED', outcome: 'unknown', transient: true }
    await expect(acquire(engine, queueEntry('new'))).rejects.toMatchObject(failure)
    await expect(engine.records?.read('result', 'stored')).rejects.toMatchObject(failure)
    await expect(engine.records?.read('result', 'missing')).rejects.toMatchObject(failure)
    // Polls and listings do not see the uncommitted grant.
    expect((await patient.list({ prefix: '', limit: 10 })).names).toEqual([])
    const waiting = { 'command.findAndModify': { $exists: true } }
    await until(
      async () => (await primary.command({ currentOp: 1, ...waiting }))['inprog'].length === 0,
      { what: 'the server to end the abandoned write' },
    )
  } finally {
    await stopped.disable()
  }
})

it('keeps a lease and its queue with default options when the primary freezes', async () => {
  const url = server.newUrl()
  await using holder = await connect(url)
  const other = await open(url)
  const lease = await holder.mutex('a').acquire()
  const next = other.mutex('a').acquire({ ttlMs: 120_000, throughOutages: true })
  await until(async () => (await holder.inspect('a'))?.waiting === 1, { what: 'the waiter' })
  const old = await server.running.primary()
  await lease.renew()
  old.freeze()
  try {
    // These calls are sent to the frozen primary until there is a new one.
    const renew = () => lease.renew().then(() => true)
    await until(async () => lease.signal.aborted || (await renew()), {
      what: 'a renewal',
      timeoutMs: 90_000,
    })
    lease.assertHeld()
    expect(await holder.mutex('a').tryAcquire()).toBeNull()
    await lease.release()
    await using successor = await next
    expect(successor.fence).toBeGreaterThan(lease.fence)
  } finally {
    old.thaw()
  }
})

it('completes calls with default options when the primary is killed', {
  tags: ['full'],
}, async () => {
  await using set = await startMongodb({ members: 3 })
  const { url } = set
  await using connected = await connect(url)
  await using lazy = createHoldfast({ url, namespace: 'lazy' })
  await using client = newClient(url)
  await using own = createHoldfast({ engine: mongodb(client), namespace: 'own' })
  await own.inspect('a')
  const primary = await set.primary()
  await primary.kill()
  const results = await Promise.all([
    connect(url).then((late) => late.close()),
    ...[connected, lazy, own].flatMap((holdfast) => [
      holdfast.mutex('a').acquire(),
      holdfast.mutex('b').tryAcquire(),
      holdfast.once('c', () => 'done'),
    ]),
  ])
  expect(results).not.toContain(null)
})
