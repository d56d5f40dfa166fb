// @module-tag mysql
// @module-tag mariadb
import { expect, it } from 'vitest'
import { describeFlavors } from '../mysql/support.ts'
import { onceAcrossProcesses, open } from './support.ts'

describeFlavors(({ database }) => {
  onceAcrossProcesses(async () => (await database()).url)

  it('stores the largest result, with characters that need escaping', async () => {
    const { url } = await database()
    const [a, b] = [await open(url), await open(url)]
    const result = '"\\\t\n\u{1F512}'.repeat(85_000)
    await a.once('large', () => result)
    expect((await b.once('large', () => 'again')) === result).toBe(true)
  })
})
