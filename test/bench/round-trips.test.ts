// @module-tag isolated
/** Pins the round trips that the results page publishes. */
import { connect } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { countRoundTrips } from '../../bench/suite/round-trips.mjs'
import { freePort } from '../../scripts/servers/ports.mjs'
import { startCluster } from '../support/servers/cluster.ts'
import { type RunningMongodb, startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'

const USUAL = { freeLock: 2, onceMiss: 4, onceHit: 1, allOfTen: 11, runTick: 7, repeatedTick: 1 }

const count = (url: string) => countRoundTrips({ connect, runTick }, url)

describe('the round trips of everyday calls', { timeout: 120_000 }, () => {
  it('on Redis', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    expect(await count(server.url)).toEqual(USUAL)
  })

  it('on Redis, in a namespace', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    const inNamespace = (url: string, options: object) =>
      connect(url, { ...options, namespace: 'shop' })
    const library = { connect: inNamespace as typeof connect, runTick }
    expect(await countRoundTrips(library, server.url)).toEqual(USUAL)
  })

  it("on Redis, with afterFailover: 'wait'", { tags: ['redis'] }, async () => {
    await using server = await startServer()
    // Each write of a record is followed by a check for replicas.
    expect(await count(`${server.url}?afterFailover=wait`)).toEqual({
      ...USUAL,
      onceMiss: 5,
      runTick: 9,
    })
  })

  it('on a Redis Cluster', { tags: ['redis'] }, async () => {
    await using cluster = await startCluster({ primaries: 1 })
    const port = await freePort()
    await cluster.call('any', 'CONFIG', 'SET', 'cluster-announce-port', port)
    expect(await countRoundTrips({ connect, runTick }, cluster.url, port)).toEqual(USUAL)
  })

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    expect(await count(server.url)).toEqual(USUAL)
  })

  it('on PostgreSQL, given a pool', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    // Holdfast only copies its settings, so the pool opens no connection.
    const byPool = (url: string, options: object) =>
      connect(new pg.Pool({ connectionString: url }), options)
    const library = { connect: byPool as typeof connect, runTick }
    expect(await countRoundTrips(library, server.url)).toEqual(USUAL)
  })

  it('on MySQL', { tags: ['mysql'] }, async () => {
    await using server = await startMysql()
    expect(await count(server.url)).toEqual(USUAL)
  })

  /** Discovery would bypass the relay. */
  const countOnPrimary = async (server: RunningMongodb) =>
    await count(`mongodb://${(await server.primary()).host}/app?directConnection=true`)

  it('on a MongoDB replica set of three', { tags: ['mongodb', 'full'] }, async () => {
    await using server = await startMongodb({ members: 3 })
    expect(await countOnPrimary(server)).toEqual(USUAL)
  })

  it('on a MongoDB replica set of one member', { tags: ['mongodb'] }, async () => {
    await using server = await startMongodb()
    // Each read is followed by a check that the member is still the only one.
    expect(await countOnPrimary(server)).toEqual({
      ...USUAL,
      onceMiss: 5,
      onceHit: 2,
      runTick: 10,
      repeatedTick: 2,
    })
  })
})
