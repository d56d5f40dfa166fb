// @module-tag linux
import { connect, type Holdfast } from 'holdfast'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { CliSandbox, isAlive, until } from './support.ts'

let sandbox: CliSandbox
let holdfast: Holdfast

beforeEach(async () => {
  sandbox = new CliSandbox()
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  holdfast = await connect(sandbox.url)
})
afterEach(async () => {
  await holdfast.close()
  sandbox.dispose()
})

/** The command exits with 0 on SIGTERM, and leaves a child that only SIGKILL stops. */
const HUNG = `trap '' TERM; sleep 600 & trap 'exit 0' TERM; echo $! > child; wait`
const child = async (): Promise<number> =>
  await until(() => Number(sandbox.read('child')), { what: 'the command to start' })

it.each([
  [false, ['run']],
  [true, ['run', '--cron=@yearly', '--timezone=UTC']],
  [false, ['elect', '--again']],
])('stops a hung command before the lock is free (job: %s, %j)', async (isJob, args) => {
  const run = sandbox.holdfast([...args, '--max-hold=2', '--grace=500ms', '-q', 'x', '-c', HUNG])
  const pid = await child()
  await until(async () => !(await holdfast.inspect('x'))?.holders.length, { what: 'the release' })
  expect(isAlive(pid)).toBe(false)
  const error = 'the command reached its --max-hold of 2 s'
  expect(await run.end()).toMatchObject({ code: 124, err: expect.stringContaining(error) })
  expect(await holdfast.jobs()).toMatchObject(
    isJob ? [{ runs: [{ outcome: 'failed', error }] }] : [],
  )
})

it('does not delay or change the exit of a command that ends in time', async () => {
  const run = sandbox.holdfast(['run', '--max-hold=1d', 'x', '-c', 'exit 3'])
  expect(await run.end()).toMatchObject({ code: 3, err: '' })
})
