import { setTimeout as sleep } from 'node:timers/promises'
import { freePort } from '../../../support/servers/ports.ts'
import type { RunningServer } from '../../../support/servers/servers.ts'
import { type Fault, type Faults, fault } from '../fault.ts'
import { EVERY_CALL } from '../history.ts'
import type { Random } from '../random.ts'
import { AS_PRIMARY, undo } from '../topologies/redis-common.ts'

/** Changes a server with one command, and undoes it with another. */
function temporarily(start: (random: Random) => string, end: string): Fault {
  return fault({ needs: ['redis'], uses: ['settings'] }, async ({ redis, random, wait }) => {
    const server = await redis(random)
    try {
      await server.call(...start(random).split(' '))
      await wait(200, 4000)
    } finally {
      await undo(server, ...end.split(' '))
    }
  })
}

/** Removes data in a way that no recovery pause detects. */
function destroying(act: (server: RunningServer, random: Random) => Promise<unknown>): Fault {
  return fault({ needs: ['redis', 'standalone'], uses: ['server'] }, async (context) => {
    await context.wait(0, 10_000)
    context.affects([EVERY_CALL])
    context.breaks(['No unprotected data loss'])
    await act(await context.redis(context.random), context.random)
  })
}

/** Arguments for a slow start, during which the server replies LOADING or not at all. */
async function slowLoading(server: RunningServer, random: Random): Promise<string[]> {
  const keys = Math.max(1, Number(await server.call('dbsize')))
  const delayUs = Math.round((random.pick([3000, 12_000, 14_000]) * 1000) / keys)
  const intervalBytes = random.pick(['1024', '2097152'])
  return [
    '--key-load-delay',
    `${delayUs}`,
    '--loading-process-events-interval-bytes',
    intervalBytes,
  ]
}

export const faults: Faults = {
  'script-flush': fault(
    { restMs: 3000, needs: ['redis'], isRoutine: true },
    async ({ redis, random }) => {
      await (await redis(random)).call('script', 'flush')
    },
  ),

  'clients-killed': fault({ needs: ['redis'] }, async ({ redis, random }) => {
    await (await redis(random)).call('client', 'kill', 'type', random.pick(['normal', 'pubsub']))
  }),

  'idle-timeout': temporarily(() => 'config set timeout 1', 'config set timeout 0'),

  'memory-full': temporarily(() => 'config set maxmemory 1', 'config set maxmemory 0'),

  'permissions-revoked': temporarily(
    (random) => `acl setuser default ${random.pick(['-evalsha -eval', '-publish -@write'])}`,
    'acl setuser default +@all',
  ),

  // A replica would miss its heartbeats, and a Sentinel kills such a script itself.
  'busy-script': fault({ needs: ['redis', 'standalone'], uses: ['settings'] }, async (context) => {
    const spin =
      "local function now() local t = redis.call('TIME') return t[1] * 1e3 + t[2] / 1e3 end " +
      'local start = now() while math.abs(now() - start) < tonumber(ARGV[1]) do end'
    const server = await context.redis(context.random)
    await server.call('eval', spin, 0, context.random.integer(200, 2000))
  }),

  'read-only': fault({ needs: ['redis', 'standalone'], uses: ['server'] }, async (context) => {
    const server = await context.redis(context.random)
    // The port is reserved and unused, so the server keeps its data.
    await server.call('replicaof', server.host, await freePort())
    await context.wait(200, 4000)
    await undo(server, 'replicaof', 'no', 'one')
  }),

  /** The server comes back from an old snapshot, which can take longer than a recovery pause. */
  'slow-restart': fault(
    {
      needs: ['redis', 'standalone'],
      uses: ['server', 'settings'],
      family: 'server failure',
      weight: 3,
    },
    async ({ redis, random, wait, affects, breaks, expectPause, standalone }) => {
      const server = await redis(random)
      // With an append-only file, the delay would apply to every command in it.
      const isDurable = (await server.cli('config', 'get', 'appendonly')).includes('yes')
      await server.call('debug', 'populate', 100, 'filler', 100)
      const args = isDurable ? [] : await slowLoading(server, random)
      await server.call('save')
      await wait(0, 12_000)
      affects([EVERY_CALL])
      if (!isDurable) breaks(standalone.lossBreaks)
      await server.kill()
      expectPause()
      // On a busy machine, the loading can outlast the limit for a start.
      await server
        .start({ args: [...AS_PRIMARY, ...args] })
        .catch(() => server.start({ args: AS_PRIMARY }))
    },
  ),

  flushall: destroying((server) => server.call('flushall')),

  eviction: destroying(async (server) => {
    await server.call('config', 'set', 'maxmemory-policy', 'allkeys-lru')
    await server.call('config', 'set', 'maxmemory', 1)
    await sleep(20)
    await undo(server, 'config', 'set', 'maxmemory', 0)
    await undo(server, 'config', 'set', 'maxmemory-policy', 'noeviction')
  }),

  'key-overwritten': destroying(async (server, random) => {
    const key = random.pick((await server.call('keys', 'holdfast:*')) as string[])
    await (random.chance(0.5) ? server.call('del', key) : server.call('set', key, 'x', 'px', 300))
    await sleep(300)
  }),
}
