// @module-tag isolated
/** Pins the round trips that the results page publishes. */
import { connect } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import { describe, expect, it } from 'vitest'
import { countRoundTrips } from '../../bench/suite/round-trips.mjs'
import { startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'

const USUAL = { freeLock: 2, onceMiss: 5, onceHit: 1, allOfTen: 11, runTick: 10 }

const count = (url: string) => countRoundTrips({ connect, runTick }, url)

describe('the round trips of everyday calls', { timeout: 120_000 }, () => {
  it('on Redis', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    expect(await count(server.url)).toEqual(USUAL)
  })

  it("on Redis, with afterFailover: 'wait'", { tags: ['redis'] }, async () => {
    await using server = await startServer()
    expect(await count(`${server.url}?afterFailover=wait`)).toEqual({
      ...USUAL,
      onceMiss: 6,
      runTick: 12,
    })
  })

  it('on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    expect(await count(server.url)).toEqual(USUAL)
  })

  it('on MySQL', { tags: ['mysql'] }, async () => {
    await using server = await startMysql()
    expect(await count(server.url)).toEqual(USUAL)
  })

  it('on a MongoDB replica set of one member', { tags: ['mongodb'] }, async () => {
    await using server = await startMongodb()
    const { host } = await server.primary()
    // Discovery would bypass the relay.
    expect(await count(`mongodb://${host}/app?directConnection=true`)).toEqual({
      ...USUAL,
      onceMiss: 7,
      onceHit: 2,
      runTick: 16,
    })
  })
})
