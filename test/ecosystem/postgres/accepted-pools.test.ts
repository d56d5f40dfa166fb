// @module-tag ecosystem
// @module-tag older-drivers
// @module-tag prisma8
// @module-tag tracing
// @module-tag postgresql
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { expect, it, onTestFinished } from 'vitest'
import { DEFAULT_LEASE } from '../../../src/core/options/options.ts'
import { fullIf } from '../../support/repeats.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { reaper } from '../../support/servers/reaper.ts'
import { watch } from '../../support/simulation/rig.ts'
import { until } from '../../support/until.ts'
import { type NeonProxy, startNeonProxy } from './neon-proxy.ts'
import { prismaProject } from './prisma.ts'

/** The keys of `pools` in pools.mjs. */
const POOLS = [
  'Drizzle',
  'TypeORM 0.3',
  'TypeORM 1',
  'pg-promise',
  "Prisma 7's pool",
  "Prisma 8's pool",
  "Neon's Pool",
  'pg 8.11',
  'pg under OpenTelemetry',
]

interface Settings {
  readonly name: string
  readonly scenario: 'fullPool' | 'script'
  readonly poolOptions?: object
}

/** Starts pool-user.mjs on the built package. */
async function startUser({ url }: RunningPostgres, neon: NeonProxy, settings: Settings) {
  const { name } = settings
  const project = name.startsWith('Prisma 7') && (await prismaProject())
  const all = JSON.stringify({ ...settings, url, neon, prismaProject: project })
  const child = spawn(process.execPath, [join(import.meta.dirname, 'pool-user.mjs'), all], {
    env: { PATH: process.env['PATH'], DO_NOT_TRACK: '1' },
  })
  reaper.watchProcess(child)
  onTestFinished(() => void child.kill('SIGKILL'))
  let output = ''
  for (const stream of [child.stdout, child.stderr]) {
    stream.on('data', (chunk) => {
      output += chunk
    })
  }
  const closed = watch(once(child, 'close'))
  const untilTrue = (condition: () => boolean, what: string) =>
    until(condition, { what: `${name} to ${what}`, timeoutMs: 120_000 })
  return {
    name,
    proceed: () => void child.stdin.write('\n'),
    async reach(step: string) {
      await untilTrue(() => closed.settled || output.includes(`${step}\n`), `print "${step}"`)
      expect(closed.settled, `${name} has exited: ${output}`).toBe(false)
    },
    /** Waits until the process has exited by itself. */
    async exit() {
      await untilTrue(() => closed.settled, 'exit')
      return { name, code: child.exitCode, output }
    },
  }
}

for (const [duration, fullMs] of [
  ['longer than the TTL', DEFAULT_LEASE.ttlMs + 2000],
  ['a minute', 60_000],
] as const) {
  const title = `keeps leases and repeats no work while each pool is full for ${duration}`
  it(title, fullIf(duration === 'a minute'), async () => {
    await using server = await startPostgres({ settings: ['max_connections=200'] })
    await using neon = await startNeonProxy(server)
    await using rival = await connect(server.url)
    await rival.mutex('schema').run(() => {})
    const users = await Promise.all(
      POOLS.map((name) => startUser(server, neon, { name, scenario: 'fullPool' })),
    )
    // No lease begins while other processes are still loading their libraries.
    for (const user of users) await user.reach('connected')
    for (const user of users) {
      user.proceed()
      await user.reach('holding')
    }

    const admitted: string[] = []
    const turns = POOLS.map((name) => rival.mutex(name).run(() => void admitted.push(name)))
    const results = POOLS.map((name) => rival.once(`result of ${name}`, () => 'repeated'))
    await sleep(fullMs)
    expect(admitted).toEqual([])

    for (const user of users) user.proceed()
    expect(await Promise.all(results)).toEqual(POOLS.map(() => 'first'))
    await Promise.all(turns)
    const output = 'connected\nholding\nended\n'
    for (const user of users) {
      expect(await user.exit()).toEqual({ name: user.name, code: 0, output })
    }
  })
}

for (const name of POOLS) {
  const title = `lets a script exit once it has ended a client whose connections never time out: ${name}`
  it(title, fullIf(!['pg-promise', 'TypeORM 1'].includes(name)), async () => {
    await using server = await startPostgres()
    await using neon = await startNeonProxy(server)
    const poolOptions = { idleTimeoutMillis: 0 }
    const user = await startUser(server, neon, { name, scenario: 'script', poolOptions })
    expect(await user.exit()).toEqual({ name, code: 0, output: 'ended\n' })
  })
}
