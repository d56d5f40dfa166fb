import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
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

/** @param {Context} context */
async function measureStartup(context) {
  const { url } = await backends.redis.start(context)
  const options = { env: { ...childEnv, HOLDFAST_URL: url }, stdio: 'inherit' }
  const cases = [
    { contender: { name: EMPTY_NODE, kind: 'baseline' }, args: ['-e', '0'] },
    {
      contender: { name: 'holdfast run', kind: 'holdfast' },
      args: [join(libraryFolder, 'cli/main.js'), 'run', 'x', '--', 'true'],
    },
  ]
  return await context.interleave(cases, { rounds: 15 }, async ({ contender, args }) => {
    const startedAt = performance.now()
    const [code] = await once(context.own(spawn(process.execPath, args, options)), 'exit')
    if (code !== 0) throw new Error(`${contender.name} exited with ${code}.`)
    return { ms: performance.now() - startedAt }
  })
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
    run: measureStartup,
  },
]
