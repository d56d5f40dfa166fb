// @module-tag postgresql
import { postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it } from 'vitest'
import { diagnoseServer } from '../../../../src/engines/postgres/diagnosis.ts'
import { databases } from '../databases.ts'

describe('diagnose on PostgreSQL', () => {
  const cluster = databases()

  it('warns of a disconnected replica, and of an idle transaction that has written', async () => {
    await cluster.owner.query(postgresSchema())
    await cluster.owner.query("SELECT pg_create_physical_replication_slot('standby', true)")
    const idle = new pg.Client(cluster.server.url)
    await idle.connect()
    await idle.query('BEGIN; SELECT txid_current()')
    const inTenMinutes = async (text: string): Promise<string> => {
      const later = text.replace('clock_timestamp()', "clock_timestamp() + interval '10 minutes'")
      return (await cluster.owner.query(`SELECT ${later} AS state`)).rows[0].state
    }
    const findings = await diagnoseServer(inTenMinutes, {
      isListening: true,
      isPooled: false,
      isMisdirected: false,
      failure: undefined,
      setsIsolation: true,
    })
    await idle.end()
    expect(findings).toMatchObject([
      { code: 'long-transaction' },
      { code: 'replica-behind', seen: expect.stringContaining('standby') },
    ])
  })
})
