// @module-tag linux
// @module-tag redis
import { connect, type Holdfast } from 'holdfast'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { fullIf } from '../../support/repeats.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { isAlive, until } from '../support.ts'
import { Job } from './job.ts'

// In these tests, holdfast receives no stop signal while its command is running.

let server: RunningServer
let holdfast: Holdfast
let job: Job
beforeAll(async () => {
  server = await startServer()
  holdfast = await connect(server.url)
})
afterAll(async () => {
  await holdfast?.close()
  await server?.stop()
})
beforeEach(() => {
  job = new Job(server.url)
})

const env = { ON_SIGNAL: 'ignore' }
const BEHIND_SHELL = "-c './worker; true'"
const DAEMONS = 'setsid ./idle daemon & nohup ./idle nohup &'
const UNTIL_END = 'until [ -e end ]; do sleep 0.05; done'
/** Longer than a test may take, so a test that waits for this grace period fails. */
const ENDLESS_GRACE = '--ttl 1h --grace 30m'

const isHeld = async () => Boolean((await holdfast.inspect(job.lock))?.holders.length)
const exitCode = async () => (await job.run.end()).code
const types = () => job.messages.map(({ type }) => type)
const pidsOf = (...names: string[]) => Promise.all(names.map((name) => job.pidOf(name)))

async function endCommand(signal: NodeJS.Signals): Promise<void> {
  const command = job.childOf(job.pid)
  process.kill(command, signal)
  await until(() => !isAlive(command), { what: 'the command to exit' })
}

describe('if the command dies of a signal, holdfast', () => {
  it('stops its worker before the release, and spares daemons', async () => {
    await job.start('run -q', `${ENDLESS_GRACE} -c '${DAEMONS} ./worker; true'`, { env })
    const daemons = await pidsOf('daemon', 'nohup')
    await endCommand('SIGKILL')
    await until(() => job.signals.length > 0, { what: 'SIGTERM' })
    await job.writes(10)
    expect(await isHeld()).toBe(true)
    job.write('finish')
    expect(await exitCode()).toBe(137)
    expect(job.log.at(-1)).toMatch(/done$/)
    expect(job.signals).toEqual(['SIGTERM'])
    expect(daemons.map(isAlive)).toEqual([true, true])
    expect(job.messages).toEqual([
      {
        type: 'stopping',
        lock: job.lock,
        message: expect.stringMatching(/died of SIGKILL; stopping .*\d+ \(.*setsid/),
      },
    ])
  })

  it.each([
    ['SIGKILL', 137, './worker'],
    ['SIGTERM', 143, './worker'],
    ['SIGKILL', 137, `./holdfast run "$HOLDFAST_LOCK:inner" ${ENDLESS_GRACE} -- ./worker`],
  ] as const)('kills a worker after --grace, and spares daemons: %s, %d, %s', async (...row) => {
    const [signal, code, worker] = row
    await job.start('run', `--grace 0.5 -c '${DAEMONS} ${worker}; true'`, { env })
    const daemons = await pidsOf('daemon', 'nohup')
    const next = holdfast.mutex(job.lock).run(() => job.log.length)
    await endCommand(signal)
    const writes = await next
    await until(() => !job.isWorking, { what: 'the worker to exit' })
    expect(job.log).toHaveLength(writes)
    expect(await exitCode()).toBe(code)
    expect(daemons.map(isAlive)).toEqual([true, true])
  })

  it('lets a nested run stop its own worker, and spares the daemons of that run', async () => {
    job.script('inner', 'setsid ./idle daemon & ./worker; true')
    const nested = './holdfast run "$HOLDFAST_LOCK:inner" -- ./inner'
    await job.start('run', `${ENDLESS_GRACE} -c '${nested}; true'`)
    const daemon = await job.pidOf('daemon')
    await endCommand('SIGKILL')
    expect(await exitCode()).toBe(137)
    expect(job.log.at(-1)).toMatch(/done$/)
    expect([job.signals, isAlive(daemon)]).toEqual([['SIGTERM'], true])
  })

  it('does not repeat a stop signal that has reached the worker too', async () => {
    await job.start('run', `${ENDLESS_GRACE} ${BEHIND_SHELL}`, { env })
    process.kill(-job.childOf(job.pid), 'SIGTERM')
    await job.writes(40)
    expect(await isHeld()).toBe(true)
    job.write('finish')
    expect(await exitCode()).toBe(143)
    expect(job.log.at(-1)).toMatch(/done$/)
    expect(job.signals).toEqual(['SIGTERM'])
    expect(job.messages).toEqual([])
  })

  it('resumes a suspended worker, so that it can clean up', async () => {
    await job.start('run', `${ENDLESS_GRACE} ${BEHIND_SHELL}`)
    process.kill(await job.pidOf('worker'), 'SIGSTOP')
    await endCommand('SIGKILL')
    expect(await exitCode()).toBe(137)
    expect(job.log.at(-1)).toMatch(/done$/)
  })

  it('still spares a daemon under nohup if it receives SIGTERM meanwhile', async () => {
    await job.start('run', `${ENDLESS_GRACE} -c '${DAEMONS} ./worker; true'`, { env })
    const daemons = await pidsOf('daemon', 'nohup')
    await endCommand('SIGKILL')
    await job.message('stopping')
    job.run.kill('SIGTERM')
    await job.writes(20)
    job.write('finish')
    expect(await exitCode()).toBe(137)
    expect(daemons.map(isAlive)).toEqual([true, true])
  })

  it('stops the worker at once if the lease is lost while it waits', async () => {
    await job.start('run', `--ttl 8 --lock-delay 30m --grace 30m ${BEHIND_SHELL}`)
    await endCommand('SIGTERM')
    await holdfast.forceRelease(job.lock)
    expect(await exitCode()).toBe(79)
    expect(job.signals).toEqual(['SIGTERM'])
    expect(job.isWorking).toBe(false)
  })
})

describe('a closed pipe neither stops a server nor delays the release', () => {
  it.each([
    ['the command dies of SIGPIPE', 'while echo ready; do sleep 0.05; done'],
    ['a step fails under pipefail', 'set -eo pipefail; yes | head -1'],
  ])('if %s', async (_, step) => {
    job.script('deploy', `nohup ./worker >/dev/null & ${UNTIL_END}; ${step}; true`)
    const line = `./holdfast run --json ${job.lock} ${ENDLESS_GRACE} -- bash deploy 2>err`
    const pipeline = job.sandbox.run('bash', ['-o', 'pipefail', '-c', `${line} | true`])
    const worker = await job.pidOf('worker')
    job.write('end')
    expect((await pipeline.end()).code).toBe(141)
    expect(await isHeld()).toBe(false)
    expect([isAlive(worker), job.signals]).toEqual([true, []])
  })
})

describe('after an exit code, holdfast signals no process', () => {
  const deploy = (end: string) => `-c '${DAEMONS} nohup ./worker & ${UNTIL_END}; ${end}'`

  for (const [end, code, grace] of [
    ['exit 0', 0, ENDLESS_GRACE],
    ['exit 1', 1, ENDLESS_GRACE],
    ['exit 255', 255, ENDLESS_GRACE],
    ['timeout 0.01 sleep 600 || exit', 124, '--grace 0.2'],
    ['exit 137', 137, ''],
  ] as const) {
    it(
      `and releases the lock of a deployment that ends with \`${end}\``,
      fullIf(grace === ''),
      async () => {
        await job.start('run', `${grace} ${deploy(end)}`)
        const pids = await pidsOf('worker', 'daemon', 'nohup')
        job.write('end')
        expect(await exitCode()).toBe(code)
        expect(await isHeld()).toBe(false)
        expect([pids.map(isAlive), job.signals]).toEqual([[true, true, true], []])
      },
    )
  }

  it('and releases the lock if the command exits with 255 after a reload', async () => {
    const reloads = `trap 'touch end' HUP; echo $$ > worker.pid; ${UNTIL_END}`
    job.script('job', `${reloads}; ./idle helper & exit 255`)
    await job.start('run', `${ENDLESS_GRACE} -- ./job`)
    job.run.kill('SIGHUP')
    expect(await exitCode()).toBe(255)
    expect(await isHeld()).toBe(false)
    expect(isAlive(await job.pidOf('helper'))).toBe(true)
  })

  describe('if timeout expires', () => {
    async function expire(flags: string): Promise<void> {
      job.script('job', './worker; true')
      // With --foreground, timeout signals only the script, and so never repeats a signal itself.
      await job.start('run', `${flags} -- timeout --foreground 1h ./job`, { env })
      // This is how timeout learns that its time is up.
      await endCommand('SIGALRM')
    }

    it('and keeps the lock until the worker has finished', async () => {
      await expire(ENDLESS_GRACE)
      await job.writes(40)
      expect(await isHeld()).toBe(true)
      job.write('finish')
      expect(await exitCode()).toBe(124)
      expect(job.log.at(-1)).toMatch(/done$/)
      expect([job.signals, types()]).toEqual([[], []])
    })

    it('and names a worker that outlasts --grace', async () => {
      await expire('--grace 0.2')
      expect(await exitCode()).toBe(124)
      expect(types()).toEqual(['orphaned'])
      job.write('finish')
      await until(() => !job.isWorking, { what: 'the worker to finish' })
      expect(job.log.at(-1)).toMatch(/done$/)
      expect(job.signals).toEqual([])
    })

    it.each<[string, () => unknown]>([
      ['is killed', () => job.run.kill('SIGKILL')],
      ['loses the lease', () => holdfast.forceRelease(job.lock)],
    ])('even if holdfast %s during the delay', { tags: ['full'] }, async (_, disturb) => {
      await expire('--ttl 8 --lock-delay 30m --grace 30m')
      await job.writes(100)
      await disturb()
      // Longer than the interval between renewals.
      await job.writes(200)
      expect([job.isWorking, job.signals]).toEqual([true, []])
    })
  })
})

it('stops the command after pkill -9 -f holdfast', { tags: ['root'] }, async () => {
  // The lock's name matches too, as the path of an installed package does.
  job.script(
    'operator',
    `[ $$ = 1 ] || exit
    setsid ./holdfast run --json holdfast:${job.lock} -- ./idle worker 2>err &
    until [ -s worker.pid ]; do sleep 0.05; done
    pkill -9 -f holdfast
    while kill -0 $(cat worker.pid); do sleep 0.05; done
    touch stopped; exec sleep 600`,
  )
  // In its own PID namespace, pkill can see only the processes of this test.
  job.sandbox.run('unshare', ['--pid', '--fork', '--kill-child', '--mount-proc', './operator'])
  await until(() => job.sandbox.has('stopped'), { what: 'the command to be stopped' })
  expect((await job.message('stopping')).message).toContain('was killed')
  expect((await holdfast.inspect(`holdfast:${job.lock}`))?.holders).toHaveLength(1)
})
