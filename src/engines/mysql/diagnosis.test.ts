import { expect, it } from 'vitest'
import { checkVariables, checkVersion } from './diagnosis.ts'

const SEMISYNC = { log_bin: 'ON', rpl_semi_sync_source_enabled: 'ON' }
const WAITS = {
  ...SEMISYNC,
  rpl_semi_sync_source_timeout: '3600000',
  Rpl_semi_sync_source_clients: '1',
}
const GROUP = { group_replication_group_name: 'name' }

it.each(['5.7.44-log', '10.6.18-MariaDB', '8.0.11-TiDB-v8.5.0', '8.0.40-Vitess'])(
  'refuses the server version %s',
  (version) => expect(() => checkVersion(version)).toThrow('not supported'),
)

it.each(['8.0.33', '9.6.0', '10.11.18-MariaDB-0+deb12u1', '11.4.2-MariaDB'])(
  'accepts the server version %s',
  (version) => expect(() => checkVersion(version)).not.toThrow(),
)

it.each([
  [{ wsrep_on: 'ON' }, ['several-writers']],
  [{ ...GROUP, group_replication_single_primary_mode: 'OFF' }, ['several-writers']],
  [{ ...GROUP, group_replication_single_primary_mode: 'ON', log_bin: 'ON' }, []],
  [{ read_only: 'ON' }, ['replica']],
  [{ log_bin: 'OFF', sync_binlog: '0', binlog_format: 'STATEMENT' }, []],
  [{ innodb_flush_log_at_trx_commit: '2' }, ['weak-durability']],
  [{ ...SEMISYNC, rpl_semi_sync_source_timeout: '3600000' }, []],
  [{ ...SEMISYNC, rpl_semi_sync_source_timeout: '10000' }, ['asynchronous-replication']],
  [WAITS, []],
  [{ ...WAITS, rpl_semi_sync_source_wait_for_replica_count: '2' }, ['too-few-replicas']],
  [{ ...WAITS, rpl_semi_sync_source_wait_no_replica: 'OFF' }, ['asynchronous-replication']],
  [{ ...WAITS, Rpl_semi_sync_source_status: 'OFF' }, ['asynchronous-replication']],
  [{ log_bin: 'ON', Slaves_connected: '0' }, []],
  [
    { ...WAITS, Rpl_semi_sync_source_status: 'OFF', Slaves_connected: '0' },
    ['asynchronous-replication'],
  ],
  [{ ...WAITS, Slaves_connected: '2' }, ['asynchronous-replication']],
])('diagnoses %j as %j', (variables, codes) => {
  const findings = checkVariables(variables, { ttlMs: 90_000, requestTimeoutMs: 1, quick: true })
  expect(findings.map(({ code }) => code)).toEqual(codes)
})
