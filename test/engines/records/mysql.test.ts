// @module-tag mysql
// @module-tag mariadb
import { expect, it } from 'vitest'
import { describeFlavors } from '../mysql/support.ts'
import { expectMarkerWithoutRoom, onceAcrossProcesses, open } from './support.ts'

describeFlavors(({ database }) => {
  onceAcrossProcesses(async () => (await database()).url)

  it('stores a marker if there is no room for the result, in any character set', {
    tags: ['full'],
  }, async () => {
    const { url, sql } = await database()
    await sql('ALTER DATABASE CHARACTER SET latin1')
    for (const value of ['€\u{1F512}', 'again']) {
      const call = (await open(url)).once('k', () => value, { fingerprint: '\u{1F512}' })
      expect(await call).toBe('€\u{1F512}')
    }
    await sql(`CREATE TRIGGER refuse BEFORE UPDATE ON holdfast_lock FOR EACH ROW
      IF LENGTH(NEW.entries) > 50000 THEN
        SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1114, MESSAGE_TEXT = 'The table ''t'' is full';
      END IF`)
    await expectMarkerWithoutRoom(url, /is full/)
  })

  it('stores the largest result, with characters that need escaping', async () => {
    const { url } = await database()
    const [a, b] = [await open(url), await open(url)]
    const result = '"\\\t\n\u{1F512}'.repeat(85_000)
    await a.once('large', () => result)
    expect((await b.once('large', () => 'again')) === result).toBe(true)
  })
})
