// @module-tag full
// @module-tag postgresql
import { basename } from 'node:path'
import { describe, expect, it } from 'vitest'
import { sql, untilTrue } from '../../engines/postgres/recovery/helpers.ts'
import {
  addLine,
  configure,
  type PostgresGroup,
  restart,
} from '../../support/servers/postgres-group.ts'
import {
  adviceAt,
  expectToSurvive,
  expectToWork,
  NEW_ORDER,
  problemsAt,
  psql,
  shell,
  startShop,
  write,
} from './postgres.ts'
import { fill, follow, linkIn, stepsOf } from './procedure.ts'

const SETTING = 'synchronous_standby_names'
const POLLING = { timeout: 60_000 }

async function setStandbys(group: PostgresGroup, link: string): Promise<void> {
  const { primary, standbys, servers } = group
  const named = standbys.map((standby) => `${group.nameOf(standby)}|streaming`).join()
  let query = ''
  let skips = false
  const streams = async () => (await psql(primary, query)).split('\n').sort().join()
  await follow(link, [
    async (list) => {
      query = list
      skips = (await streams()) === named
    },
    async (check, clear) => {
      if (skips) return
      for (const standby of standbys)
        expect(await psql(standby, check), 'the primary has been replaced').toBe('t')
      await psql(primary, clear)
    },
    async (rename) => {
      if (skips) return
      const block = fill(rename, 'host=db-1 user=replicator', group.source)
      for (const standby of standbys)
        await psql(standby, fill(block, 'db-2', group.nameOf(standby)))
    },
    async () => {
      await expect.poll(streams, POLLING).toBe(named)
      if (!skips) await expectToWork(group)
    },
    async (set, keepWal) => {
      for (const server of [...standbys, primary]) await psql(server, set)
      for (const server of servers) await psql(server, keepWal)
    },
    async (show) => {
      for (const server of servers)
        await expect.poll(() => psql(server, show), POLLING).toContain('"db-1"')
    },
  ])
  await untilTrue(primary.url, "bool_and(sync_state = 'quorum') FROM pg_stat_replication")
}

describe('setting synchronous standbys', () => {
  async function start(size: number) {
    const group = await startShop(size)
    return { group, link: linkIn(await adviceAt(group.url, 'asynchronous-replicas')) }
  }

  it('passes doctor and keeps writes working, even if followed twice', async () => {
    const { group, link } = await start(3)
    await setStandbys(group, link)
    await setStandbys(group, link)
    expect(await problemsAt(group.url)).toEqual([])
    await expectToSurvive(group)
  })

  /** The standbys miss the end of a WAL file before the primary crashes and restarts. */
  async function crashAhead({ primary, standbys }: PostgresGroup): Promise<void> {
    for (const standby of standbys) await standby.stop('shutdown')
    await psql(primary, `SET synchronous_commit = local; ${NEW_ORDER}; SELECT pg_switch_wal();`)
    await primary.stop('crash')
    for (const server of [primary, ...standbys]) await server.start()
  }

  it('resumes commits after the primary crashes while its standbys lag', async () => {
    const { group, link } = await start(2)
    await setStandbys(group, link)
    await crashAhead(group)
    await group.catchUp()
    await group.untilStreaming()
    await expectToWork(group)
  })

  it('hangs commits after such a crash with the default wal_keep_size', async () => {
    const { group, link } = await start(2)
    await setStandbys(group, link)
    await configure(group.primary, 'wal_keep_size', '0')
    await crashAhead(group)
    await expect.poll(() => group.successor.log(), POLLING).toContain('has already been removed')
    expect(await write(group.primary)).toBe('hangs')
  })

  it('repairs a list without the primary, which passes doctor and hangs after a switchover', async () => {
    const { group, link } = await start(2)
    await group.attachStandbys()
    for (const server of group.servers) await configure(server, SETTING, 'ANY 1 ("db-2")')
    expect(await problemsAt(group.url)).toEqual([])
    await expect(expectToSurvive(group)).rejects.toThrow("expected 'hangs'")
    await setStandbys(group, link)
    await expectToSurvive(group)
  })

  it('renames standbys that are listed as walreceiver', async () => {
    const { group, link } = await start(3)
    await configure(group.primary, SETTING, 'ANY 1 ("walreceiver")')
    await setStandbys(group, link)
    await expectToSurvive(group)
  })

  it('overrides unquoted names, which stop the next start', async () => {
    const { group, link } = await start(2)
    const control = await startShop(1)
    for (const server of [...group.servers, control.primary]) {
      await addLine(server, 'postgresql.conf', `${SETTING} = 'ANY 1 (db-2, db-3)'`)
    }
    await expect(restart(control.primary)).rejects.toThrow(SETTING)
    await setStandbys(group, link)
    await expectToSurvive(group)
  })

  it('does not restore the writes of a primary that a failover has replaced', async () => {
    const { group, link } = await start(2)
    await setStandbys(group, link)
    await sql(group.successor.url, 'SELECT pg_promote()')
    expect(await write(group.primary)).toBe('hangs')
    await expect(setStandbys(group, link)).rejects.toThrow('has been replaced')
    expect(await write(group.primary)).toBe('hangs')
  })

  it('restores the writes of a pair that has lost a server', async () => {
    const { group, link } = await start(2)
    await setStandbys(group, link)
    await group.primary.stop('crash')
    await group.promote()
    expect(await write(group.primary)).toBe('hangs')
    await psql(group.primary, String(stepsOf(link)[1]?.[1]))
    await sql(group.url, NEW_ORDER)
    await expectToWork(group)
  })
})

// The test plays Patroni's part: it lists one standby in postgresql.conf, and promotes that one.
describe('an override under a failover manager', () => {
  async function start() {
    const group = await startShop(3)
    await group.attachStandbys()
    await addLine(group.primary, 'postgresql.conf', `${SETTING} = '"db-2"'`)
    for (const server of group.servers) await configure(server, SETTING, 'ANY 1 ("db-2", "db-3")')
    expect(await problemsAt(group.url)).toEqual([])
    await group.catchUp()
    return group
  }

  it('loses an acknowledged commit', async () => {
    const group = await start()
    const { successor } = group
    await successor.stop('shutdown')
    expect(await write(group.primary)).toBe('committed')
    for (const server of group.servers) await server.stop('crash')
    await successor.start()
    await group.promote()
    expect(await sql(group.url, "SELECT count(*) FROM public.orders WHERE item = 'new'")).toBe('0')
  })

  it("is removed, so that commits wait for the manager's standby", async () => {
    const group = await start()
    const { primary, successor, servers } = group
    await follow('docs/engines/postgres.md#failover-managers', [
      (mode) => expect(mode).toBe('synchronous_mode: true'),
      (reset) => Promise.all(servers.map((server) => psql(server, reset))),
      async (list) => {
        const files = await Promise.all(servers.map((server) => psql(server, list)))
        expect(files.map((file) => basename(file))).toEqual(['postgresql.conf', '', ''])
      },
      (doctor) => shell(primary, 'HOLDFAST_URL', `${doctor} --accept latency`),
    ])
    await successor.stop('shutdown')
    expect(await write(primary)).toBe('hangs')
    // Patroni then lists the other standby.
    await addLine(primary, 'postgresql.conf', `${SETTING} = '"db-3"'`)
    await expectToSurvive(group)
  })
})
