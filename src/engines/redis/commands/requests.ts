import { closedError } from '../../../core/contract/errors.ts'
import { isLogging, logCommand } from '../../../system/command-log.ts'
import { RedisFailure, type Reply, type Transport } from '../clients/base/transport.ts'
import type { RedisSettings } from '../options/options.ts'
import { withAclHint } from './acl-errors.ts'
import { engineError } from './errors.ts'
import { FirstConnection } from './first-connection.ts'
import type { ReplicaWrites } from './replica-writes.ts'
import { ScriptCache } from './script-cache.ts'
import type { ScriptCall } from './script-calls.ts'

/** A script's reply, and the server that ran it. */
export interface ScriptResult {
  /** A scalar reply is wrapped in an array. */
  readonly reply: readonly Reply[]
  readonly server: string
  /** How many replicas confirmed the write; set by `grant` with the `replicas` option. */
  readonly replicas?: number
}

/** After this many NOSCRIPT replies, a call sends the source even if another call is doing so. */
const MAX_EVALSHA_ATTEMPTS = 3

type PortCommand = Parameters<Transport['command']>

/** Sends the engine's scripts and commands, and converts failures to `EngineError`. */
export class Requests {
  readonly firstConnection: FirstConnection
  readonly scripts: ScriptCache
  readonly #transport: Transport
  readonly #replicas: ReplicaWrites | undefined
  readonly #commandTimeoutMs: number
  readonly #command: (...command: PortCommand) => Promise<Reply>
  #closed = false

  constructor(transport: Transport, settings: RedisSettings, replicas?: ReplicaWrites) {
    this.firstConnection = new FirstConnection(settings)
    this.scripts = new ScriptCache(transport)
    this.#transport = transport
    this.#replicas = replicas
    this.#commandTimeoutMs = settings.commandTimeoutMs
    this.#command = (name, args, options) => transport.command(name, args, options)
  }

  /** Runs a script. `lock` is for error messages. */
  run(operation: string, call: ScriptCall, lock?: string): Promise<ScriptResult> {
    return this.#runLogged(operation, call, lock, this.#command)
  }

  /** Runs a script that may grant or extend leases, and waits for replicas if configured. */
  grant(
    operation: string,
    call: ScriptCall,
    lock?: string,
    maxTimeoutMs?: number,
  ): Promise<ScriptResult> {
    const writes = this.#replicas
    return writes === undefined
      ? this.#runLogged(operation, call, lock, this.#command, maxTimeoutMs)
      : this.#runConfirmed(writes, operation, call, lock, maxTimeoutMs)
  }

  async #runConfirmed(
    writes: ReplicaWrites,
    operation: string,
    call: ScriptCall,
    lock: string | undefined,
    maxTimeoutMs: number | undefined,
  ): Promise<ScriptResult> {
    let replicas = 0
    const sendWithWait = async (...command: PortCommand): Promise<Reply> => {
      const confirmed = await writes.send(...command, containsGrant)
      replicas = confirmed.replicas
      return confirmed.reply
    }
    const result = await this.#runLogged(operation, call, lock, sendWithWait, maxTimeoutMs)
    return { ...result, replicas }
  }

  /** Runs plain commands on the transport. */
  async send<T>(
    operation: string,
    lock: string | undefined,
    command: (transport: Transport, timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    if (this.#closed) throw closedError()
    try {
      return await command(this.#transport, this.#commandTimeoutMs)
    } catch (error) {
      throw this.firstConnection.observe(engineError(operation, error, lock))
    }
  }

  async close(): Promise<void> {
    this.#closed = true
    await Promise.all([this.#replicas?.close(), this.#transport.close()])
  }

  /** Hot path of every acquire and release: allocate nothing that only a failure needs. */
  #runLogged(
    operation: string,
    call: ScriptCall,
    lock: string | undefined,
    command: (...command: PortCommand) => Promise<Reply>,
    maxTimeoutMs?: number,
  ): Promise<ScriptResult> {
    const result = this.#run(operation, call, lock, command, maxTimeoutMs)
    if (isLogging) {
      const script = `${call.script.name}.lua`
      void logCommand({ engine: 'redis', operation, lock, script }, result)
    }
    return result
  }

  async #run(
    operation: string,
    { script, keys, args, argsFor }: ScriptCall,
    lock: string | undefined,
    command: (...command: PortCommand) => Promise<Reply>,
    maxTimeoutMs = Number.POSITIVE_INFINITY,
  ): Promise<ScriptResult> {
    if (this.#closed) throw closedError()
    let server = ''
    const [key = ''] = keys
    const options: PortCommand[2] = {
      timeoutMs: Math.min(this.#commandTimeoutMs, maxTimeoutMs),
      key,
      onServer: (name) => {
        server = name
      },
    }
    const routing = (shaOrSource: string): PortCommand[2] =>
      argsFor
        ? {
            ...options,
            argsFor: (target, asking) =>
              commandArguments(shaOrSource, keys, argsFor(target, asking)),
          }
        : options
    const { sha1, source } = script
    for (let attempt = 1, sendsSource = false; ; attempt++) {
      try {
        const text = sendsSource ? source : sha1
        const pending = command(
          sendsSource ? 'eval' : 'evalsha',
          commandArguments(text, keys, args),
          routing(text),
        )
        if (sendsSource) this.scripts.trackLoad(script, key, pending)
        const reply = toArray(await pending)
        this.firstConnection.hasReplied = true
        this.scripts.add(script, server)
        return { reply, server }
      } catch (error) {
        if (sendsSource || !isNoScript(error)) {
          const cause = withAclHint(error, script, keys)
          throw this.firstConnection.observe(engineError(operation, cause, lock))
        }
        this.firstConnection.hasReplied = true
        this.scripts.forget()
        // Resend without waiting for the load, so that requests keep their order.
        sendsSource = attempt === MAX_EVALSHA_ATTEMPTS || !this.scripts.isLoading(script, key)
      }
    }
  }
}

/** Fills an array of the final size, which is faster than spread, concat or push. */
function commandArguments(
  shaOrSource: string,
  keys: readonly string[],
  args: ScriptCall['args'],
): (string | number)[] {
  // oxlint-disable-next-line unicorn/no-new-array -- Array.from is several times slower.
  const all = new Array<string | number>(2 + keys.length + args.length)
  all[0] = shaOrSource
  all[1] = keys.length
  let at = 2
  for (const value of keys) all[at++] = value
  for (const value of args) all[at++] = value
  return all
}

/** The script is not cached: first use, restart, failover or SCRIPT FLUSH. */
function isNoScript(error: unknown): boolean {
  return error instanceof RedisFailure && error.kind === 'noscript'
}

export function toArray(reply: Reply): readonly Reply[] {
  return Array.isArray(reply) ? (reply as readonly Reply[]) : [reply]
}

/** Whether an acquire or renew reply reports a held lease. */
function containsGrant(reply: Reply): boolean {
  if (!Array.isArray(reply)) return typeof reply === 'number'
  return (
    reply[0] === 'held' || reply.some((status) => Array.isArray(status) && status[0] === 'held')
  )
}
