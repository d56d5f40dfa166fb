// @module-tag isolated
// @module-tag mongodb
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { expect, it } from 'vitest'
import { until } from '../../support/until.ts'
import { captureWarnings, openEngine, sharedServer } from './support.ts'

const server = sharedServer({ standalone: true })

it('connects while its indexes cannot be built, even if garbage is collected meanwhile', async () => {
  const warnings = captureWarnings()
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  const primary = await server.running.primary()
  await primary.command({ fsync: 1, lock: true })
  const collector = setInterval(collect, 50)
  try {
    await openEngine(server.newUrl(), { commandTimeoutMs: 4000, connectTimeoutMs: 30_000 })
    const building = () =>
      primary.command({ currentOp: 1, 'command.createIndexes': { $exists: true } })
    await until(async () => (await building())['inprog'].length > 0, { what: 'the blocked build' })
    expect(warnings).toEqual([])
  } finally {
    clearInterval(collector)
    await primary.command({ fsyncUnlock: 1 })
  }
}, 120_000)
