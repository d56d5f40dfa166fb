import { join } from 'node:path'
import { obtain } from '../../scripts/servers/obtain.mjs'
import { cpuMeter } from './cpu.mjs'
import { sum } from './statistics.mjs'

/**
 * Starts a server with default durability, unlike those of the tests, which do not sync. Each
 * contender gets its own database.
 * @param {import('./resources.mjs').Resources} scope
 * @param {'mysql' | 'mariadb'} flavor
 * @param {string[]} [moreArgs]
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startMysql(scope, flavor, moreArgs = []) {
  const { createConnection } = await import('mysql2/promise')
  const { initializeMysql, mysqlServer } = await import('../../scripts/servers/mysql.mjs')
  const binary = await obtain(flavor)
  const folder = scope.temporaryFolder()
  await initializeMysql(binary, join(folder, 'data'))
  const args = flavor === 'mariadb' ? ['--skip-grant-tables', ...moreArgs] : moreArgs
  const { pid, rootUrl } = await scope.start(await mysqlServer(binary, folder, () => args))
  const admin = await createConnection(rootUrl)
  admin.on('error', () => {})
  scope.defer(() => admin.destroy())
  const cpuUsOf = cpuMeter()
  let databases = 0
  let ownQueries = 0
  return {
    pids: async () => [pid],
    async target() {
      const name = `bench${databases++}`
      await admin.query(`CREATE DATABASE ${name}`)
      // Unlike the baseline, Holdfast would use TLS by default.
      return { url: new URL(`${name}?ssl=false`, rootUrl).href }
    },
    async logBytes() {
      ownQueries += 1
      const [files] = await admin.query('SHOW BINARY LOGS')
      return sum(files.map((file) => Number(file.File_size)))
    },
    async usage() {
      const [[{ Value }]] = await admin.query("SHOW GLOBAL STATUS LIKE 'Questions'")
      return { commands: Number(Value) - ++ownQueries, cpuUs: cpuUsOf([pid]) }
    },
  }
}
