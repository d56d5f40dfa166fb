// @module-tag mysql
// @module-tag mariadb
// @module-tag full
import { connect } from 'holdfast'
import { expect, it } from 'vitest'
import { startMysql } from '../../support/mysql.ts'

for (const flavor of ['mysql', 'mariadb'] as const) {
  it(`rejects lead() on ${flavor} if the account is locked or expired`, async () => {
    await using server = await startMysql({ flavor })
    for (const [user, change, advice] of [
      ['locked', 'ACCOUNT LOCK', 'ACCOUNT UNLOCK'],
      ['expired', 'PASSWORD EXPIRE', 'expired password with ALTER USER'],
    ] as const) {
      await server.query(`CREATE USER ${user}`)
      await server.query(`GRANT ALL ON app.* TO ${user}`)
      await using holdfast = await connect(`mysql://${user}@127.0.0.1:${server.port}/app`)
      await server.query(`ALTER USER ${user} ${change}`)
      const sessions = 'SELECT id AS id FROM information_schema.processlist WHERE user = ?'
      for (const { id } of await server.query(sessions, [user])) await server.query('KILL ?', [id])
      await expect(holdfast.election('e').lead(() => 1)).rejects.toThrow(advice)
    }
  })
}
