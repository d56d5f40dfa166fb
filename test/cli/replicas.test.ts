// @module-tag redis
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { type RunningServer, startReplica, startServer } from '../support/servers/servers.ts'
import { CliSandbox, type Run, until } from './support.ts'

let primary: RunningServer
let replica: RunningServer
let sandbox: CliSandbox

beforeAll(async () => {
  primary = await startServer()
  replica = await startReplica(primary)
})
afterAll(async () => {
  await replica?.stop()
  await primary?.stop()
})
beforeEach(() => {
  sandbox = new CliSandbox()
  sandbox.url = `${primary.url}?replicas=1`
})
afterEach(() => sandbox.dispose())

it('a missing replica makes run exit with 69, while elect --again keeps retrying', async () => {
  const elect = ['elect', '--again', '--ttl', '3', 'primary', '-c', 'echo $$ >> led; exec sleep 60']
  const leaders = (): number => sandbox.read('led').split('\n').length - 1
  const candidates = [sandbox.holdfast(elect), sandbox.holdfast(elect)]
  await until(() => leaders() === 1, { what: 'the first leader' })
  await replica.kill()

  const oneLine = /^holdfast: [^\n]+ 0 of 1 replicas confirmed it [^\n]+\n$/
  const withoutWait = await sandbox.holdfast(['run', '-q', 'x', '--', 'echo', 'ran']).end()
  expect(withoutWait).toMatchObject({ code: 69, out: '', err: expect.stringMatching(oneLine) })
  const limited = ['elect', '--again', '-q', '-w', '2', 'other', '--', 'echo', 'led']
  const short = await sandbox.holdfast(limited).end()
  expect(short).toMatchObject({ code: 69, out: '', err: expect.stringMatching(oneLine) })

  // Add a candidate that starts during the outage, and so has never led or been queued.
  const all = [...candidates, sandbox.holdfast(elect)]
  for (const run of all) {
    await until(() => run.child.exitCode !== null || /too few replicas; retrying/.test(run.err), {
      what: 'a candidate to report that the replica is missing',
    })
  }
  expect(all.map(({ child }) => child.exitCode)).toEqual([null, null, null])
  await replica.start()
  await until(() => leaders() === 2, { what: 'the next leader' })
  const hasRecovered = ({ err }: Run): boolean =>
    err.includes('enough replicas are available again')
  await until(() => all.some(hasRecovered), { what: 'it to report that the replica is back' })
  // Logged once, regardless of the number of retries.
  expect(all.find(hasRecovered)?.err.match(/too few replicas/g)).toHaveLength(1)
  for (const run of all) {
    run.kill('SIGTERM')
    expect((await run.end()).code).toBe(128 + 15)
  }
})
