// @module-tag full
// @module-tag posix
/** Advice for a SQLite file keeps its results, and the other users of its directory. */
import { execFileSync } from 'node:child_process'
import { chmodSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'holdfast'
import { expect, it } from 'vitest'
import { scratch } from '../../engines/sqlite/support.ts'
import { Program } from '../../support/processes/program.ts'
import { fill, follow, linkIn } from './procedure.ts'

const SERVICE = `
import { connect } from 'holdfast'
const holdfast = await connect(process.env.HOLDFAST_URL)
await holdfast.once('order:1', () => 'paid')
const findings = await holdfast.diagnose()
console.log('advice:', findings.find(({ code }) => code === 'file-rights').advice)
setInterval(() => {}, 1000)`

it('moves the file out of a shared directory, with the results in its WAL', async () => {
  using shared = scratch()
  using system = scratch()
  chmodSync(shared.folder, 0o777)
  writeFileSync(join(shared.folder, 'orders.csv'), '1,paid')
  await using service = new Program('--input-type=module', ['--eval', SERVICE], {
    HOLDFAST_URL: `sqlite:${shared.folder}/locks.db`,
  })
  const [advice] = await service.waitForLine(/^advice: .*/, 90_000)

  await follow(linkIn(advice), [
    () => service.end('SIGKILL'),
    (printed) => {
      const paths = fill(fill(printed, '/srv/shared', '"$1"'), '/var/lib', '"$2"')
      const commands = fill(paths, '-R shop ', '-R "$(id -u)" ')
      const run = () =>
        execFileSync('sh', ['-c', commands, 'sh', shared.folder, system.folder], { stdio: 'pipe' })
      run()
      expect(readdirSync(shared.folder)).toEqual(['orders.csv'])
      // A forgotten process creates the old file again, which must not replace the moved one.
      writeFileSync(join(shared.folder, 'locks.db'), '')
      expect(run).toThrow('mkdir')
    },
    async (variable) => {
      const url = fill(fill(variable, 'HOLDFAST_URL=', ''), '/var/lib', system.folder)
      await using holdfast = await connect(url)
      expect(await holdfast.once('order:1', () => 'paid again')).toBe('paid')
      expect((await holdfast.diagnose()).map(({ code }) => code)).not.toContain('file-rights')
    },
  ])
  expect(statSync(shared.folder).mode & 0o777).toBe(0o777)
})
