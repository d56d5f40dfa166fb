/** What a reader does at each step of the Redis page's procedures. */
import { readdirSync } from 'node:fs'
import { expect } from 'vitest'
import { excerpt, sectionAt } from '../../support/docs/prose.ts'
import type { RunningServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import type { Action } from './procedure.ts'
import { addToFiles, runOn } from './redis-servers.ts'

type Servers = readonly RunningServer[]

export const PAGE = 'docs/engines/redis.md'

export function evictionSteps(servers: Servers): Action[] {
  return [
    async (command) => {
      const [info = ''] = await runOn(servers.slice(0, 1), command)
      const read = (field: string) => Number(info.match(`\n${field}:(\\d+)`)?.[1])
      const hasRoom = read('maxmemory') === 0 || read('maxmemory') > 2 * read('used_memory_peak')
      expect(read('evicted_keys') === 0 && hasRoom, 'the server is a cache').toBe(true)
    },
    (commands) => runOn(servers, commands),
    (lines) => addToFiles(servers, lines),
  ]
}

/** What the persistence procedure says to do with a server that is down, before its first step. */
export async function startStopped(server: RunningServer): Promise<void> {
  const text = sectionAt(`${PAGE}#turn-on-persistence`)
  const files = excerpt(text, /data directory has neither (.+), first/)
  if (!readdirSync(server.dir).some((file) => files.includes(`\`${file}\``))) {
    addToFiles([server], excerpt(text, /first add `(.+?)`/))
  }
  await server.start()
}

export function persistenceSteps(servers: Servers, topology?: 'quorum'): Action[] {
  const done: (() => Promise<unknown>)[] = []
  const perform = (step: () => Promise<unknown>) => {
    done.push(step)
    return step()
  }
  const showAll = async (command: string, lines: string) =>
    (await runOn(servers, command)).every((info) =>
      lines.split('\n').every((line) => info.includes(line)),
    )
  return [
    (command) => perform(() => runOn(servers, command)),
    (command, lines) => perform(() => until(() => showAll(command, lines), { what: lines })),
    async () => {
      for (const step of done) await step()
    },
    (lines) => addToFiles(servers, lines),
    async (commands, lines) => {
      if (topology !== 'quorum') return
      await runOn(servers, commands)
      addToFiles(servers, lines)
    },
  ]
}

export function isolatedPrimarySteps(servers: Servers, lengthenDetection?: Action): Action[] {
  return [
    async (command) => {
      const [info = ''] = await runOn(servers.slice(0, 1), command)
      expect(info.match(/state=online/g)?.length, 'too few replicas').toBeGreaterThan(1)
    },
    (commands) => runOn(servers, commands),
    (lines) => addToFiles(servers, lines),
    (forSentinel, forCluster) => lengthenDetection?.(forSentinel, forCluster),
  ]
}
