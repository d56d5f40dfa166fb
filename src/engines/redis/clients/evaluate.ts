import { detect } from './detect.ts'
import type { GlideLikeClient } from './libraries/glide/transport.ts'
import { type IoredisClient, ioredisPrefix } from './libraries/ioredis.ts'
import { type NodeRedisClient, nodeRedisPrefix } from './libraries/node-redis.ts'

export type ScriptArgument = string | Uint8Array

/** Runs scripts directly on the user's client, with its connection, retries and key prefix. */
export interface Evaluator {
  readonly keyPrefix: string
  /** Runs a script on the primary that owns `keys`. Rejects with the client's own error. */
  evaluate(
    script: string,
    keys: readonly string[],
    args: readonly ScriptArgument[],
  ): Promise<unknown>
}

/** Throws a TypeError that names `caller` if the client is not supported. */
export function evaluatorFor(client: unknown, caller: string): Evaluator {
  const detected = detect(client, caller)
  switch (detected.library) {
    case 'ioredis':
      return ioredisEvaluator(detected.client)
    case 'node-redis':
      return nodeRedisEvaluator(detected.client)
    case 'valkey-glide':
      return glideEvaluator(detected.client)
  }
}

function ioredisEvaluator(client: IoredisClient): Evaluator {
  const redis = client as unknown as {
    call(name: string, args: readonly (string | number | Buffer)[]): Promise<unknown>
  }
  return {
    keyPrefix: ioredisPrefix(client),
    evaluate: async (script, keys, args) =>
      await redis.call('eval', [script, keys.length, ...keys, ...args.map(toBuffer)]),
  }
}

function nodeRedisEvaluator(client: NodeRedisClient): Evaluator {
  const redis = client as unknown as {
    eval(
      script: string,
      options: { keys: readonly string[]; arguments: readonly (string | Buffer)[] },
    ): Promise<unknown>
  }
  return {
    keyPrefix: nodeRedisPrefix(client),
    evaluate: async (script, keys, args) =>
      await redis.eval(script, { keys, arguments: args.map(toBuffer) }),
  }
}

function glideEvaluator(client: GlideLikeClient): Evaluator {
  const glide = client as unknown as {
    customCommand(args: readonly (string | Buffer)[]): Promise<unknown>
  }
  return {
    keyPrefix: '',
    evaluate: async (script, keys, args) =>
      await glide.customCommand([
        'EVAL',
        script,
        String(keys.length),
        ...keys,
        ...args.map(toBuffer),
      ]),
  }
}

/** Buffer is the only binary type that every library accepts. */
function toBuffer(arg: ScriptArgument): string | Buffer {
  if (typeof arg === 'string') return arg
  return Buffer.from(arg.buffer, arg.byteOffset, arg.byteLength)
}
