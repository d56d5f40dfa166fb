// @module-tag mysql
// @module-tag mariadb
// @module-tag full
import { connect } from 'holdfast'
import { expect, it } from 'vitest'
import { startMysql } from '../../support/servers/mysql.ts'
import { watch } from '../../support/simulation/rig.ts'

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
