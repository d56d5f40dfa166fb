// @module-tag full
import { describe, expect, it } from 'vitest'
import type { RunningMysql } from '../../support/servers/mysql.ts'
import { expectWrite, on, restart, start } from './mysql-servers.ts'
import { follow } from './procedure.ts'

function declareTests(flavor: RunningMysql['flavor']): void {
  it('keeps the limit that unblocks a host through a restart', async () => {
    const server = await start(flavor)
    await follow('docs/engines/mysql.md#unblocking-a-host', [on(server)])
    await restart(server)
    const [{ allowed } = {}] = await server.query('SELECT @@max_connect_errors AS allowed')
    expect(Number(allowed)).toBe(1_000_000)
    await expectWrite(2, server)
  })
}

describe('on MySQL 9', { tags: ['mysql'] }, () => declareTests('mysql'))
describe('on MariaDB', { tags: ['mariadb'] }, () => declareTests('mariadb'))
