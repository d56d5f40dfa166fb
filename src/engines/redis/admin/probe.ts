import type { Finding } from '../../../core/contract/finding.ts'
import { RedisFailure, type Reply, type Transport } from '../clients/base/transport.ts'
import { checkReply } from '../commands/expected-replies.ts'
import type { RedisSettings } from '../options/options.ts'

export interface ServerContext extends RedisSettings {
  readonly transport: Transport
  /** See `Transport.serverOf`. */
  readonly server: string
}

const REFUSALS: readonly RedisFailure['kind'][] = ['permission', 'other', 'noscript', 'unavailable']

/** Whether the server is reachable but refused the command. */
export function isRefusal(error: unknown): error is RedisFailure {
  return error instanceof RedisFailure && REFUSALS.includes(error.kind)
}

/** Sends commands to one server, and records refusals and the highest latency. */
export class Probe {
  readonly context: ServerContext
  readonly #refused = new Set<string>()
  slowestMs = 0

  constructor(context: ServerContext) {
    this.context = context
  }

  /** Resolves to `null` if the server refuses the command. */
  async trySend(
    title: string,
    command: string,
    ...args: readonly (string | number)[]
  ): Promise<Reply> {
    try {
      return await this.send(command, args)
    } catch (error) {
      if (!isRefusal(error)) throw error
      this.#refused.add(`${title} (${error.message})`)
      return null
    }
  }

  /** `key` is the key in `args`, if any. */
  async send(command: string, args: readonly (string | number)[], key?: string): Promise<Reply> {
    const { transport, clock, server, commandTimeoutMs: timeoutMs } = this.context
    const sentAt = clock.now()
    const routing = { timeoutMs, server, ...(key === undefined ? {} : { key }) }
    const reply = await transport.command(command, args, routing)
    this.slowestMs = Math.max(this.slowestMs, clock.now() - sentAt)
    return checkReply(command, reply)
  }

  refusalFindings(): Finding[] {
    if (this.#refused.size === 0) return []
    return [
      {
        code: 'not-checked',
        severity: 'note',
        seen: `The server rejects ${[...this.#refused].join(', ')}.`,
        endangers: 'Some checks were skipped, so problems may be missing from these findings.',
        advice:
          'Run diagnose() as a user with permission for these ' +
          'commands, or check the settings manually.',
      },
    ]
  }
}
