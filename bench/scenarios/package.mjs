import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { HOLDFAST } from '../contenders/holdfast.mjs'
import { backends } from '../suite/backends.mjs'
import { entryPoint, libraryFolder } from '../suite/library.mjs'
import { installedBytes, packedBytes } from '../suite/package-size.mjs'
import { childEnv, startProcess } from '../suite/workers.mjs'

/** @import { Context } from '../suite/context.mjs' */

/** The modules that a program imports for each library, starting with its package. */
const PEER_MODULES = {
  'redlock 4': ['redlock-4'],
  'redlock 5 beta': ['redlock-5'],
  '@sesamecare-oss/redlock': ['@sesamecare-oss/redlock'],
  'redis-semaphore': ['redis-semaphore'],
  '@verrou/core': ['@verrou/core', '@verrou/core/drivers/redis'],
  'redlock-universal': ['redlock-universal'],
}

/** @param {Context} context */
async function measureImport(context) {
  const cases = [
    { name: 'ioredis', kind: 'baseline', modules: ['ioredis'] },
    {
      name: HOLDFAST,
      kind: 'holdfast',
      modules: [entryPoint(libraryFolder), entryPoint(libraryFolder, 'engines/redis')],
    },
    ...Object.entries(PEER_MODULES).map(([name, modules]) => ({ name, kind: 'peer', modules })),
  ]
    .filter((contender) => context.includes(contender))
    .map((contender) => ({
      contender,
      bytes:
        contender.kind === 'holdfast'
          ? packedBytes(libraryFolder, context.temporaryFolder())
          : installedBytes(contender.modules[0]),
    }))
  return await context.interleave(cases, { rounds: 7 }, async ({ contender, bytes }) => {
    const job = {
      before: contender.kind === 'baseline' ? [] : ['ioredis'],
      measured: contender.modules,
    }
    const ms = await context.scoped((scope) =>
      startProcess(scope, 'import-time.mjs', job).receive(),
    )
    return { ms, kib: bytes / 1024 }
  })
}

const EMPTY_NODE = 'node -e 0'

/**
 * Measures the time from the start of a process to its exit.
 * @param {Context} context
 * @param {{ contender: object, args: string[] }[]} programs
 * @param {number} rounds
 */
async function measureProcesses(context, programs, rounds) {
  const { url } = await backends.redis.start(context)
  const options = { env: { ...childEnv, HOLDFAST_URL: url }, stdio: 'inherit' }
  const empty = { contender: { name: EMPTY_NODE, kind: 'baseline' }, args: ['-e', '0'] }
  return await context.interleave([empty, ...programs], { rounds }, async ({ contender, args }) => {
    const startedAt = performance.now()
    const [code] = await once(context.own(spawn(process.execPath, args, options)), 'exit')
    if (code !== 0) throw new Error(`${contender.name} exited with ${code}.`)
    return { ms: performance.now() - startedAt }
  })
}

/** @param {Context} context */
function measureCli(context) {
  const contender = { name: 'holdfast run', kind: 'holdfast' }
  const args = [join(libraryFolder, 'cli/main.js'), 'run', 'x', '--', 'true']
  return measureProcesses(context, [{ contender, args }], 15)
}

/** @param {Context} context */
function measureOneLock(context) {
  const script = fileURLToPath(new URL('../worker/one-lock.mjs', import.meta.url))
  const programs = context
    .select('redis', [HOLDFAST])
    .filter(({ build }) => build)
    .map((contender) => ({ contender, args: [script, entryPoint(contender.build)] }))
  return measureProcesses(context, programs, 60)
}

/** @type {import('./index.mjs').Scenario[]} */
export const packageScenarios = [
  {
    name: 'import',
    title: 'Import time and installed size',
    note: "Each library is imported after ioredis. Sizes include dependencies, except the Redis client. Holdfast's size is that of its unpacked `npm pack` archive.",
    columns: { ms: 'Import ms', kib: 'Installed KiB' },
    budgetMs: 11_000,
    run: measureImport,
  },
  {
    name: 'cli-startup',
    aliases: ['start-up'],
    title: 'The CLI runs `true` under a Redis lock',
    baseline: EMPTY_NODE,
    columns: { ms: 'ms' },
    budgetMs: 3000,
    run: measureCli,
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
