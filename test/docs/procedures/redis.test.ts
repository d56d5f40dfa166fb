// @module-tag full
// @module-tag redis
// @module-tag posix
/** Advice for Redis keeps the application's keys and writes through restarts and a switchover. */
import { copyFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { codeOf } from '../../support/docs/blocks.mjs'
import { excerpt } from '../../support/docs/prose.ts'
import { startServer } from '../../support/servers/servers.ts'
import { describeOnce, describeServers } from '../../support/servers/servers-under-test.ts'
import { until } from '../../support/until.ts'
import { type Action, fill, follow, linkIn } from './procedure.ts'
import {
  addToFiles,
  adviceOf,
  LiveRedis,
  ORDERS,
  problemsOf,
  runOn,
  TIMEOUTS,
  untilRecovered,
} from './redis-servers.ts'
import {
  evictionSteps,
  isolatedPrimarySteps,
  PAGE,
  persistenceSteps,
  startStopped,
} from './redis-steps.ts'

// Each full synchronization waits 5 s by default, so the tests run side by side.
vi.setConfig({ testTimeout: 300_000, maxConcurrency: 8 })

const codesOf = async (url: string) => (await problemsOf(url)).map(({ code }) => code)

describeServers('turning on persistence', (server) => {
  it('keeps all keys, even if it is done twice', async () => {
    await using live = await LiveRedis.start(1, { server })
    const link = linkIn(await adviceOf(live.primary.url, 'persistence'))
    await follow(link, persistenceSteps(live.servers))
    await follow(link, persistenceSteps(live.servers))
    await live.expectToSurvive()
    await untilRecovered(live.primary.url)
    expect(await codesOf(live.primary.url)).toEqual([])
  })
})

describeOnce('on a live server', () => {
  describe.concurrent('persistence', () => {
    const link = `${PAGE}#turn-on-persistence`

    it('empties every server if only redis.conf is edited', async () => {
      await using live = await LiveRedis.start(1)
      addToFiles(live.servers, 'appendonly yes')
      await expect(live.expectToSurvive()).rejects.toThrow('keys were lost')
      expect(await live.countOrders()).toEqual([0, 0])
    })

    it('leaves the snapshot of an emptied server, which another server can load', async () => {
      await using live = await LiveRedis.start(0)
      addToFiles(live.servers, 'appendonly yes')
      await expect(live.expectToSurvive()).rejects.toThrow('keys were lost')
      await using rescue = await startServer({ args: ['--appendonly', 'no'] })
      await rescue.kill()
      copyFileSync(join(live.primary.dir, 'dump.rdb'), join(rescue.dir, 'dump.rdb'))
      await rescue.start()
      expect(await rescue.call('exists', ...ORDERS)).toBe(ORDERS.length)
    })

    it('empties every server after a switchover if the replica was left out', async () => {
      await using live = await LiveRedis.start(1)
      await follow(link, persistenceSteps([live.primary]))
      addToFiles(live.servers, 'appendonly yes')
      await live.rejoin(await live.losePrimary())
      await expect(live.expectToSurvive()).rejects.toThrow('keys were lost')
    })

    it('saves servers whose redis.conf was already edited', async () => {
      await using live = await LiveRedis.start(1)
      addToFiles(live.servers, 'appendonly yes')
      await follow(link, persistenceSteps(live.servers))
      await live.expectToSurvive()
    })

    it('saves a stopped primary whose redis.conf was already edited', async () => {
      await using live = await LiveRedis.start(1)
      addToFiles(live.servers, 'appendonly yes')
      await live.shutDown(live.primary)
      await startStopped(live.primary)
      await follow(link, persistenceSteps(live.servers))
      await live.expectToSurvive()
    })

    it('keeps the append-only file of a stopped server that has one', async () => {
      await using live = await LiveRedis.start(0)
      await follow(link, persistenceSteps(live.servers))
      await live.primary.kill()
      await startStopped(live.primary)
      await follow(link, persistenceSteps(live.servers))
      await live.expectToSurvive()
    })

    it('keeps the writes of a server that restarts halfway through', async () => {
      await using live = await LiveRedis.start(1)
      const steps = persistenceSteps(live.servers)
      const repeat = steps[2]!
      steps[2] = async () => {
        await live.restart(live.primary)
        await live.primary.call('set', 'order:late', 'paid')
        await repeat()
      }
      // In a container, saving the setting is itself a restart.
      steps[3] = async (line) => {
        addToFiles(live.servers, line)
        await live.restart(live.primary)
      }
      await follow(link, steps)
      await live.expectToSurvive()
      expect(await live.primary.cli('get', 'order:late')).toBe('paid')
    })

    it("keeps the keys of a quorum's nodes, which then pass doctor", async () => {
      await using a = await LiveRedis.start(0)
      await using b = await LiveRedis.start(0)
      await using c = await LiveRedis.start(0)
      const nodes = [a, b, c].map(({ primary }) => primary)
      const url = `quorum:${nodes.map((node) => node.url).join()}`
      const options = { nodeTimeoutMs: 30_000 }
      const advised = linkIn(await adviceOf(url, 'persistence', options))
      await follow(advised, persistenceSteps(nodes, 'quorum'))
      for (const live of [a, b, c]) await live.expectToSurvive()
      await Promise.all(nodes.map((node) => untilRecovered(node.url)))
      expect(await problemsOf(url, options)).toEqual([])
    })
  })

  describe.concurrent('turning off eviction', () => {
    const limitedTo = (size: string) => ({
      files: { 'redis.conf': `maxmemory ${size}\nmaxmemory-policy volatile-lru\n` },
    })

    it('outlasts restarts and a switchover', async () => {
      await using live = await LiveRedis.start(1, limitedTo('100mb'))
      await follow(
        linkIn(await adviceOf(live.primary.url, 'eviction')),
        evictionSteps(live.servers),
      )
      await live.expectToSurvive()
      expect(await codesOf(live.primary.url)).not.toContain('eviction')
    })

    it('stops at a cache, which would reject writes', async () => {
      await using live = await LiveRedis.start(0, limitedTo('4mb'))
      const cache = async (prefix: string) => {
        for (let page = 0; page < 100; page++) {
          await live.primary.call('set', prefix + page, 'x'.repeat(60_000), 'ex', 3600)
        }
      }
      const link = linkIn(await adviceOf(live.primary.url, 'eviction'))
      await cache('first:')
      await expect(follow(link, evictionSteps(live.servers))).rejects.toThrow('is a cache')
      await cache('second:')
      await runOn(live.servers, 'config set maxmemory-policy noeviction')
      await expect(cache('third:')).rejects.toThrow('OOM')
    })
  })

  describe.concurrent('stopping an isolated primary', () => {
    const link = `${PAGE}#stop-an-isolated-primary`

    const undoSteps = ({ servers }: LiveRedis): Action[] => {
      const running = servers.filter((server) => server.running)
      return [
        async (command) => {
          const primaries = (await runOn(running, command)).filter((role) =>
            role.startsWith('master'),
          )
          expect(primaries, 'the primary has been replaced').toHaveLength(1)
        },
        (command) => runOn(running, command),
        (line) => addToFiles(servers, line),
      ]
    }

    it('keeps writes working with two replicas, until the primary is alone', async () => {
      await using live = await LiveRedis.start(2)
      await follow(link, isolatedPrimarySteps(live.servers))
      await live.expectToSurvive()
      await runOn(live.servers.slice(1), 'replicaof no one')
      await live.primary.call('client', 'kill', 'type', 'replica')
      const undo = linkIn(await adviceOf(live.primary.url, 'too-few-replicas'))
      await expect(follow(undo, undoSteps(live))).rejects.toThrow('has been replaced')
      await expect(live.primary.call('set', 'order:new', 'lost')).rejects.toThrow('NOREPLICAS')

      // Without the first step, the replaced primary acknowledges a write that it later discards.
      const replaced = live.servers.shift()!
      live.servers.push(replaced)
      await runOn([replaced], 'config set min-replicas-to-write 0')
      expect(await replaced.call('set', 'order:late', 'paid')).toBe('OK')
      await live.restart(replaced)
      expect(await replaced.call('exists', 'order:late')).toBe(0)
    })

    it('rejects writes after a restart of the primary, until a replica has copied its data', async () => {
      await using live = await LiveRedis.start(2)
      await follow(`${PAGE}#turn-on-persistence`, persistenceSteps(live.servers))
      await follow(link, isolatedPrimarySteps(live.servers))
      const { primary } = live
      const write = () => primary.call('set', 'order:new', 'open')
      await live.shutDown(primary)
      // The replicas wait until the write has been tried, however slow this machine is.
      for (const replica of live.servers.slice(1)) replica.pause()
      await primary.start()
      await expect(write()).rejects.toThrow('NOREPLICAS')
      for (const replica of live.servers.slice(1)) replica.resume()
      await until(write, { what: 'a write', timeoutMs: 90_000, everyMs: 50 })
      expect(await primary.cli('info', 'stats')).toMatch(/sync_full:[12]\r\nsync_partial_ok:0/)
      expect(await primary.call('exists', ...ORDERS)).toBe(ORDERS.length)
    })

    it('is undone through the link that the production URL gets without a replica', async () => {
      const files = {
        'redis.conf': `${codeOf('redisSettings')}\nuser app on >secret ~* &* +@all\n`,
      }
      await using live = new LiveRedis()
      live.servers.push(await startServer({ files, keepsDefaults: true }))
      const printed = excerpt(codeOf('redisUrl'), /^HOLDFAST_URL=(.+)/)
      const address = `${live.primary.host}:${live.primary.port}`
      const url = fill(printed, 'redis-primary:6379', address)
      await using holdfast = await connect(`${url}?${TIMEOUTS}`)
      const refused = holdfast.mutex('export').run(() => 'granted', { timeoutMs: 2000 })
      const undo = linkIn(await refused.catch(String))
      expect(linkIn(await adviceOf(url, 'too-few-replicas'))).toBe(undo)

      await follow(undo, undoSteps(live))
      await live.restart(live.primary)
      expect(await holdfast.mutex('export').run(() => 'done')).toBe('done')
    })

    it('stops at a pair, which would reject writes until the change is undone', async () => {
      await using live = await LiveRedis.start(1)
      await expect(follow(link, isolatedPrimarySteps(live.servers))).rejects.toThrow('too few')
      addToFiles(live.servers, 'min-replicas-to-write 1')
      await expect(live.expectToSurvive()).rejects.toThrow('NOREPLICAS')

      await follow(linkIn(await adviceOf(live.primary.url, 'too-few-replicas')), undoSteps(live))
      expect(await live.primary.call('set', 'order:new', 'open')).toBe('OK')
      await live.rejoin(live.servers[1]!)
      await live.expectToSurvive()
    })
  })

  describe.concurrent('a restricted user', () => {
    const page = 'docs/engines/redis-permissions.md'
    const rules = codeOf('redisAcl').trimEnd().replaceAll('\n', ' ')
    const forUser = (text: string) =>
      fill(fill(fill(text, 'NAME', 'holdfast'), 'PASSWORD', 'password'), 'RULES', rules)

    async function lockAsUser({ primary }: LiveRedis): Promise<void> {
      const url = primary.url.replace('//', '//holdfast:password@')
      await using holdfast = await connect(`${url}?${TIMEOUTS}`)
      expect(await holdfast.mutex('export').run(() => 'done')).toBe('done')
    }

    it.each(['redis.conf', 'users.acl'])('outlasts a switchover if it is in %s', async (file) => {
      const hasAclFile = file === 'users.acl'
      const files = hasAclFile ? { 'redis.conf': `aclfile ${file}\n`, [file]: '' } : {}
      await using live = await LiveRedis.start(1, { files })
      await follow(`${page}#create-the-user`, [
        async (command) =>
          expect(await runOn(live.servers, fill(command, 'NAME', 'holdfast'))).toEqual(['', '']),
        (command) => runOn(live.servers, forUser(command)),
        (command, line) =>
          hasAclFile ? runOn(live.servers, command) : addToFiles(live.servers, forUser(line)),
        () => lockAsUser(live),
      ])
      await live.expectToSurvive()
      await lockAsUser(live)
    })

    it("blocks the application's commands if it shares the user", async () => {
      await using live = await LiveRedis.start(0)
      const canAdd = () => live.primary.cli('acl', 'dryrun', 'app', 'sadd', 'cart:1', 'book')
      await runOn(live.servers, 'ACL SETUSER app on >password ~* &* +@all')
      expect(await canAdd()).toBe('OK')
      await runOn(live.servers, `ACL SETUSER app ${rules}`)
      expect(await canAdd()).toContain('no permissions')
    })

    it('disappears at a restart if it is not saved', async () => {
      await using live = await LiveRedis.start(0)
      await runOn(live.servers, `ACL SETUSER holdfast on >password ${rules}`)
      await live.expectToSurvive()
      await expect(lockAsUser(live)).rejects.toThrow('rejected the username or password')
    })
  })
})
