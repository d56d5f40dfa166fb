// @module-tag mysql
// @module-tag mariadb
// @module-tag full
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { connect } from 'holdfast'
import { expect, it } from 'vitest'
import { Program } from '../../support/processes/program.ts'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { startMysql } from '../../support/servers/mysql.ts'
import { watch } from '../../support/simulation/rig.ts'
import { until } from '../../support/until.ts'
import { open } from '../records/support.ts'
import { openConnection } from './support.ts'

for (const flavor of ['mysql', 'mariadb'] as const) {
  it(`resumes lead() on ${flavor} once a locked or expired account is repaired`, async () => {
    await using server = await startMysql({ flavor })
    for (const [user, change, repair, advice] of [
      ['locked', 'ACCOUNT LOCK', 'ACCOUNT UNLOCK', 'ACCOUNT UNLOCK'],
      ['expired', 'PASSWORD EXPIRE', "IDENTIFIED BY ''", 'expired password with ALTER USER'],
    ] as const) {
      await server.query(`CREATE USER ${user}`)
      await server.query(`GRANT ALL ON app.* TO ${user}`)
      await using holdfast = await connect(`mysql://${user}@127.0.0.1:${server.port}/app`)
      await server.query(`ALTER USER ${user} ${change}`)
      const sessions = 'SELECT id AS id FROM information_schema.processlist WHERE user = ?'
      for (const { id } of await server.query(sessions, [user])) await server.query('KILL ?', [id])
      const leading = watch(holdfast.election('e').lead(() => 1))
      await expect(holdfast.inspect('e')).rejects.toThrow(advice)
      await server.query(`ALTER USER ${user} ${repair}`)
      await expect.poll(() => leading.settled, { timeout: 30_000 }).toBe(true)
      expect(leading).toMatchObject({ value: 1 })
    }
  })
}

it('keeps one connection in a quiet spell or a freeze, and serves a burst on it while logins fail', async () => {
  await using server = await startMysql()
  await open(server.url)
  const urlOf = (user: string) => `mysql://${user}@127.0.0.1:${server.port}/app`
  const start = async (user: string, size: number, query = '') => {
    await server.query(`CREATE USER ${user} WITH MAX_USER_CONNECTIONS 6`)
    await server.query(`GRANT ALL ON app.* TO ${user}`)
    const holdfast = await open(urlOf(user) + query)
    const sessions = () =>
      server.query('SELECT id FROM information_schema.processlist WHERE user = ?', [user])
    const burst = () =>
      Promise.all(Array.from({ length: 50 }, () => holdfast.once(crypto.randomUUID(), () => 1)))
    await until(async () => (await burst().then(sessions)).length === size, { what: 'a full pool' })
    return { sessions, burst }
  }
  const instances = [
    await start('rotated', 5),
    await start('crowded', 5),
    await start('small', 1, '?connection_limit=1'),
  ]
  const abortedClients = () => server.query("SHOW GLOBAL STATUS LIKE 'Aborted_clients'")
  const aborted = await abortedClients()
  // A serverless platform freezes a process between requests, so it cannot send keep-alive queries.
  await server.query('CREATE USER frozen; GRANT ALL ON app.* TO frozen')
  const script = fileURLToPath(new URL('frozen.mjs', import.meta.url))
  // A second connection could be frozen during its login, for which the driver prints a warning.
  const url = `${urlOf('frozen')}?connection_limit=1`
  await using frozen = new Program(script, [await compiledLibrary(), url])
  await frozen.waitForLine(/^served before$/, 60_000)
  frozen.child.kill('SIGSTOP')
  // The length of the quiet spell is under test.
  await sleep(25_000)
  const counts = () => Promise.all(instances.map(async ({ sessions }) => (await sessions()).length))
  await expect.poll(counts, { timeout: 30_000 }).toEqual([1, 1, 1])
  // The server counts, and logs, each connection that ends without a QUIT.
  expect(await abortedClients()).toEqual(aborted)
  await server.query("ALTER USER rotated IDENTIFIED BY 'another', frozen IDENTIFIED BY 'another'")
  await expect(openConnection(urlOf('frozen'))).rejects.toThrow('Access denied')
  expect(await frozen.end('SIGCONT')).toBe(0)
  expect(frozen.lines).toEqual(['served before', 'served after'])
  for (let count = 0; count < 5; count++) await openConnection(urlOf('crowded'))
  await expect(openConnection(urlOf('rotated'))).rejects.toThrow('Access denied')
  await expect(openConnection(urlOf('crowded'))).rejects.toThrow('max_user_connections')
  for (const { burst } of instances) expect(await burst()).toEqual(Array(50).fill(1))
  expect(await counts()).toEqual([1, 6, 1])
})
