import { detect } from './detect.ts'
import { ioredisPrefix } from './libraries/ioredis.ts'
import { nodeRedisPrefix } from './libraries/node-redis.ts'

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

type Values = readonly (string | number | Buffer)[]

/** The methods that run a script in ioredis, node-redis and GLIDE. */
interface Commands {
  call(name: string, args: Values): Promise<unknown>
  eval(script: string, options: { keys: Values; arguments: Values }): Promise<unknown>
  customCommand(args: Values): Promise<unknown>
}

/** Throws a TypeError that names `caller` if the client is not supported. */
export function evaluatorFor(given: unknown, caller: string): Evaluator {
  const { library, client } = detect(given, caller)
  const commands = given as Commands
  const evaluate: Evaluator['evaluate'] = async (script, keys, values) => {
    const args = values.map(toBuffer)
    if (library === 'node-redis') return await commands.eval(script, { keys, arguments: args })
    const all = [script, String(keys.length), ...keys, ...args]
    if (library === 'ioredis') return await commands.call('eval', all)
    return await commands.customCommand(['EVAL', ...all])
  }
  if (library === 'valkey-glide') return { keyPrefix: '', evaluate }
  const keyPrefix = library === 'ioredis' ? ioredisPrefix(client) : nodeRedisPrefix(client)
  return { keyPrefix, evaluate }
}

/** Buffer is the only binary type that every library accepts. */
function toBuffer(arg: ScriptArgument): string | Buffer {
  if (typeof arg === 'string') return arg
  return Buffer.from(arg.buffer, arg.byteOffset, arg.byteLength)
}
