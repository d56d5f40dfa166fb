// @module-tag redis
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { type RunningServer, startReplica, startServer } from '../support/servers.ts'
import { Desk, type Run, until } from './support.ts'

let primary: RunningServer
let replica: RunningServer
let desk: Desk

beforeAll(async () => {
  primary = await startServer()
  replica = await startReplica(primary)
})
afterAll(async () => {
  await replica?.stop()
  await primary?.stop()
})
beforeEach(() => {
  desk = new Desk()
  desk.url = `${primary.url}?replicas=1`
})
afterEach(() => desk.clear())

it('a missing replica ends no candidate with --again, and a run with 69', async () => {
  const elect = ['elect', '--again', '--ttl', '3', 'primary', '-c', 'echo $$ >> led; exec sleep 60']
  const leaders = (): number => desk.read('led').split('\n').length - 1
  const candidates = [desk.holdfast(elect), desk.holdfast(elect)]
  await until(() => leaders() === 1, { what: 'the first leader' })
  await replica.kill()

  const oneLine = /^holdfast: [^\n]+ 0 of 1 replicas confirmed it [^\n]+\n$/
  const hasty = await desk.holdfast(['run', '-q', 'x', '--', 'echo', 'ran']).end()
  expect(hasty).toMatchObject({ code: 69, out: '', err: expect.stringMatching(oneLine) })
  const limited = ['elect', '--again', '-q', '-w', '2', 'other', '--', 'echo', 'led']
  const short = await desk.holdfast(limited).end()
  expect(short).toMatchObject({ code: 69, out: '', err: expect.stringMatching(oneLine) })

  // One that comes meanwhile never led, nor waited for anybody.
  const everybody = [...candidates, desk.holdfast(elect)]
  for (const run of everybody) {
    await until(() => run.child.exitCode !== null || /too few replicas; retrying/.test(run.err), {
      what: 'a candidate to tell that the replica is missing',
    })
  }
  expect(everybody.map(({ child }) => child.exitCode)).toEqual([null, null, null])
  await replica.start()
  await until(() => leaders() === 2, { what: 'the next leader' })
  const isLed = ({ err }: Run): boolean => err.includes('enough replicas are available again')
  await until(() => everybody.some(isLed), { what: 'it to tell that the replica is back' })
  // Once, however often it was tried.
  expect(everybody.find(isLed)?.err.match(/too few replicas/g)).toHaveLength(1)
  for (const run of everybody) {
    run.kill('SIGTERM')
    expect((await run.end()).code).toBe(128 + 15)
  }
})
