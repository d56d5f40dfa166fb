// @module-tag linux
// @module-tag redis
import { connect } from 'holdfast'
import { expect, onTestFinished } from 'vitest'
import { installAlone, pack } from '../../support/package/packed.ts'
import { itRepeats } from '../../support/repeats.ts'
import { startServer } from '../../support/servers/servers.ts'
import { until } from '../support.ts'
import { Job } from './job.ts'
import { NPM_FILES } from './wrappers.ts'

itRepeats(
  [3, 20],
  'the packed package replaces a leader behind npm start %s times',
  async (stops) => {
    const server = await startServer()
    const holdfast = await connect(server.url)
    onTestFinished(async () => {
      await holdfast.close()
      await server.stop()
    })
    const job = new Job(server.url)
    const { sandbox, lock } = job
    const { tarball } = pack(sandbox.folder, process.env['HOLDFAST_TEST_PACKAGE'])
    installAlone(tarball, sandbox.file('tools'))
    for (const [name, text] of Object.entries(NPM_FILES)) job.write(name, text)
    const args = [
      'tools/node_modules/.bin/holdfast',
      'elect',
      '--again',
      lock,
      '--',
      'npm',
      'start',
    ]
    const count = (event: string) => job.log.filter((line) => line.endsWith(event)).length

    let leader = sandbox.run('setsid', args)
    for (let term = 1; term <= stops; term++) {
      await until(() => count('start') === term, { what: `worker ${term}` })
      const standby = sandbox.run('setsid', args)
      await until(async () => (await holdfast.inspect(lock))?.waiters.length, {
        what: 'the standby',
      })
      leader.kill('SIGTERM')
      const isLeading = async () =>
        (await holdfast.inspect(lock))?.holders[0]?.about.pid === standby.pid
      await until(isLeading, { what: 'the next leader' })
      expect(count('done')).toBe(term)
      expect((await leader.end()).code).toBe(143)
      leader = standby
    }
    await until(() => count('start') > stops, { what: 'the last worker' })
    const tokens = job.log.map((line) => Number.parseInt(line, 10))
    expect(new Set(tokens).size).toBe(stops + 1)
    expect(tokens).toEqual(tokens.toSorted((a, b) => a - b))
  },
)
