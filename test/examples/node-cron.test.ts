// @module-tag ecosystem
// @module-tag redis
import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { ecosystemFolder } from '../support/package/ecosystem.ts'
import { root, run } from '../support/package/packed.ts'
import { Program } from '../support/processes/program.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const MACHINE = `
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import cron from 'node-cron'
import { holdfastCoordinator } from './coordinator.mjs'

const [url, lagMs] = process.argv.slice(2)
const coordinator = holdfastCoordinator(await connect(url))
cron.setRunCoordinator({
  ...coordinator,
  shouldRun: (key, ttlMs) => sleep(Number(lagMs)).then(() => coordinator.shouldRun(key, ttlMs)),
})
const options = { name: 'digest', distributed: true }
cron
  .schedule('* * * * * *', ({ date }) => console.log('ran', date.getTime()), options)
  .on('execution:skipped', ({ date, reason }) => console.log(reason, date.getTime()))
`

it('runs each tick of node-cron once, even if one machine lags', async () => {
  const folder = ecosystemFolder()
  copyFileSync(join(root, 'examples/node-cron/coordinator.ts'), join(folder, 'coordinator.mts'))
  const flags = '--strict --skipLibCheck --ignoreConfig --module nodenext --types node'.split(' ')
  const tsc = join(root, 'node_modules/typescript/bin/tsc')
  run(process.execPath, [tsc, ...flags, 'coordinator.mts'], folder)
  const script = join(folder, 'machine.mjs')
  writeFileSync(script, MACHINE)

  await using server = await startServer()
  await using prompt = new Program(script, [server.url, '0'])
  await using late = new Program(script, [server.url, '200'])
  const ticks = (event: RegExp) =>
    [...prompt.all(event), ...late.all(event)].map(([, tick]) => tick)
  const ran = () => ticks(/^ran (\d+)/)
  const contested = () => ticks(/^not-elected (\d+)/).filter((tick) => ran().includes(tick))
  await until(() => contested().length >= 3, { what: 'three contested ticks', timeoutMs: 45_000 })
  expect(ran()).toEqual([...new Set(ran())])
})
