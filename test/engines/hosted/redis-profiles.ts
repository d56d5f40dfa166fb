import { createHash } from 'node:crypto'
import type { Profile } from '../../../scripts/servers/relay.mjs'
import { slotOfKey } from '../../../src/engines/redis/clients/base/slots.ts'
import { encode, FrameReader } from '../../support/network/resp.ts'

interface Rules {
  /** Commands that the service does not have. */
  readonly unknown?: readonly string[]
  /** Returns the source to run instead. */
  script(source: string, keys: readonly string[]): string
}

/** Rewrites requests so that the real server behind the relay enforces a service's rules. */
export function redisProfile(rules: Rules): Profile {
  const sources = new Map<string, string>()
  const rewrite = ([name = '', ...args]: string[]): string[] => {
    if (rules.unknown?.includes(name)) return [`${name}?`]
    const [script = '', keyCount = '', ...rest] = args
    if (name === 'eval') sources.set(createHash('sha1').update(script).digest('hex'), script)
    const source = name === 'eval' ? script : name === 'evalsha' && sources.get(script)
    if (!source) return [name, ...args]
    return ['eval', rules.script(source, rest.slice(0, Number(keyCount))), keyCount, ...rest]
  }
  return (link) => {
    const reader = new FrameReader()
    return {
      fromClient(bytes) {
        for (const { value } of reader.push(bytes))
          link.toServer(encode(rewrite(value as string[])))
      },
    }
  }
}

/**
 * A Cluster with one node, whose scripts may publish only in the slot of their keys. Redis applies
 * that rule to a script with a shebang.
 */
export function elastiCacheServerless(): Profile {
  return redisProfile({ unknown: ['config', 'wait'], script: (source) => `#!lua\n${source}` })
}

/** ElastiCache Serverless as it was reported in 2024. No server lets a script call MULTI. */
export function withoutTimeInScripts(): Profile {
  return redisProfile({ script: (source) => source.replaceAll("'TIME'", "'MULTI'") })
}

/** Redis Cloud, which documents INFO as unsupported in scripts. No server lets a script call MULTI. */
export function redisCloud(): Profile {
  return redisProfile({ script: (source) => source.replaceAll("'INFO'", "'MULTI'") })
}

/** Two shards behind one standalone address. Each reports its own IDs to scripts. */
export function azureEnterprisePolicy(): Profile {
  return redisProfile({
    unknown: ['cluster', 'config'],
    script(source, keys) {
      const [slot = 0, ...others] = new Set(keys.map((key) => slotOfKey(key)))
      if (others.length > 0)
        return `return { err = "CROSSSLOT Keys in request don't hash to the same slot" }`
      const ownIds = `($&:gsub('id:', 'id:${slot < 8192 ? 'a' : 'b'}'))`
      return source.replaceAll(/redis\.pcall\('INFO', ?'\w+'\)/g, ownIds)
    },
  })
}
