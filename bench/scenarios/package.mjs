import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { PEERS } from '../contenders/peers.mjs'
import { backends } from '../suite/backends.mjs'
import { entryPoint } from '../suite/library.mjs'
import { installedBytes, packedBytes } from '../suite/package-size.mjs'
import { childEnv, startProcess } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */

/** The packages that are installed under an alias. */
const ALIASES = { 'redlock 4': 'redlock-4', 'redlock 5 beta': 'redlock-5' }

/** @param {Context} context */
async function measureFirstLock(context) {
  const { url } = await backends.redis.start(context)
  const cases = context
    .select('redis', [HOLDFAST, ...PEERS])
    .filter(({ kind }) => kind === 'holdfast' || kind === 'peer')
    .map((contender) => ({
      contender,
      bytes: contender.build
        ? packedBytes(contender.build, context.temporaryFolder())
        : installedBytes([ALIASES[contender.name] ?? contender.name, 'ioredis']),
    }))
  return await context.interleave(cases, { rounds: 15 }, async ({ contender, bytes }) => {
    const ms = await context.scoped((scope) =>
      startProcess(scope, 'first-lock.mjs', { contender: contender.name, url }).receive(),
    )
    return { ms, kib: Math.round(bytes / 1024) }
  })
}

const EMPTY_NODE = 'node -e 0'

/**
 * Measures the time from the start of a process to its exit.
 * @param {Context} context
 */
async function measureOneLock(context) {
  const script = fileURLToPath(new URL('../worker/one-lock.mjs', import.meta.url))
  const programs = context
    .select('redis', [HOLDFAST])
    .filter(({ build }) => build)
    .map((contender) => ({ contender, args: [script, entryPoint(contender.build)] }))
  const { url } = await backends.redis.start(context)
  const options = { env: { ...childEnv, HOLDFAST_URL: url }, stdio: 'inherit' }
  const cases = [
    { contender: { name: EMPTY_NODE, kind: 'baseline' }, args: ['-e', '0'] },
    ...programs,
  ]
  return await context.interleave(cases, { rounds: 60 }, async ({ contender, args }) => {
    const startedAt = performance.now()
    const [code] = await once(context.own(spawn(process.execPath, args, options)), 'exit')
    if (code !== 0) throw new Error(`${contender.name} exited with ${code}.`)
    return { ms: performance.now() - startedAt }
  })
}

/** @type {import('./index.mjs').Scenario[]} */
export const packageScenarios = [
  {
    name: 'first-lock',
    title: 'Start-up time and installed size of each library with its Redis client',
    columns: { ms: 'Start-up ms', kib: 'Installed KiB' },
    budgetMs: 30_000,
    run: measureFirstLock,
  },
  {
    name: 'one-lock',
    title: 'A process imports Holdfast, connects to Redis, runs under a lock once and exits',
    baseline: EMPTY_NODE,
    columns: { ms: 'ms' },
    budgetMs: 12_000,
    run: measureOneLock,
  },
]
