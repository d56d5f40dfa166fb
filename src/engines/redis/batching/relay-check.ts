import type { QueueEntry } from '../../../core/contract/engine.ts'
import { responsiveNow } from '../../../core/timing/timeout.ts'
import { sharedState } from '../../../core/util/copies.ts'
import { renewalTimeoutMs } from '../../shared/timeouts.ts'
import type { Reply } from '../clients/base/transport.ts'
import { INLINE_CLIENT_INFO, INLINE_FRAME } from '../clients/protocol/encode.ts'
import { asText } from '../commands/replies.ts'
import type { RedisRequests } from '../commands/requests.ts'
import { serverId } from '../scripts.generated.ts'

/** Two equal shards would hide behind this many keys once in two billion prefixes. */
const SAMPLED_KEYS = 32

/** A command that is held back for the inline one takes up to this many round trips. */
const HELD_ROUND_TRIPS = 3

/** Over all engines on a connection: the shortest TTL so far, and the shortest timeout. */
interface Shortest {
  ttlMs: number
  timeoutMs: number
}

/**
 * Tells a proxy that relays a connection to one server from one that may route commands by key.
 * Each of its two tests exposes proxies that pass the other. See docs/internals/redis.md.
 */
export class RelayCheck {
  readonly #requests: RedisRequests
  #hasInlineFailed = false
  #hasPassed = false
  #shortest: Shortest | undefined

  constructor(requests: RedisRequests) {
    this.#requests = requests
  }

  /** Not before first use: reading `Transport.connections` keeps them open until `close`. */
  #findShortest(): Shortest {
    const { transport, settings } = this.#requests
    // Engines share connections only if their command timeouts are equal.
    return sharedState(transport.connections ?? transport, 'redis.shortest', () => ({
      ttlMs: Number.POSITIVE_INFINITY,
      timeoutMs: settings.commandTimeoutMs,
    }))
  }

  /** Whether the check can run on the connection that gave this reply to CLIENT INFO. */
  isPossible(client: string): boolean {
    return !this.#hasInlineFailed && !Number.isNaN(fieldOf(client, 'qbuf'))
  }

  /** Notes an entry that the check must not endanger. */
  protect(entry: QueueEntry): void {
    const shortest = (this.#shortest ??= this.#findShortest())
    if (entry.ttlMs >= shortest.ttlMs) return
    shortest.ttlMs = entry.ttlMs
    shortest.timeoutMs = Math.min(shortest.timeoutMs, renewalTimeoutMs([entry]))
  }

  /** `slow` and `interrupted` call for another check later. Rejects if the sample fails. */
  async run(): Promise<'passed' | 'failed' | 'slow' | 'interrupted'> {
    const { clock } = this.#requests.settings
    const sampledAt = responsiveNow(clock)
    if (!(await this.#doKeysShareServer())) return 'failed'
    // On a slow link, the renewals behind the inline command would time out.
    const heldMs = HELD_ROUND_TRIPS * (responsiveNow(clock) - sampledAt)
    if (heldMs > this.#findShortest().timeoutMs) return 'slow'
    const received = await this.#measureInlineCommand().catch(() => Number.NaN)
    const hadPassed = this.#hasPassed
    this.#hasPassed = received === INLINE_FRAME.length
    if (!Number.isNaN(received)) return this.#hasPassed ? 'passed' : 'failed'
    // The proxy may have closed or stalled the connection. Risk that again only if it had passed.
    if (hadPassed) return 'interrupted'
    this.#hasInlineFailed = true
    return 'failed'
  }

  /** Exposes a proxy that shards by hash, even if it forwards commands unchanged. */
  async #doKeysShareServer(): Promise<boolean> {
    const requests = this.#requests
    const ids = await Promise.all(
      Array.from({ length: SAMPLED_KEYS }, async (_, index) => {
        const call = {
          script: serverId,
          keys: [requests.keyOf(`${index}`)],
          args: [],
          isRead: true,
        }
        return (await requests.run('connect', call)).reply[0]
      }),
    )
    // Servers that hide their IDs may be different ones.
    return ids.every((id) => id !== '' && id === ids[0])
  }

  /**
   * The bytes that the server received for an inline command, or NaN if it does not say. A proxy
   * must parse commands to route them by key, and then forwards them as arrays, which are longer.
   */
  async #measureInlineCommand(): Promise<number> {
    const { transport, settings } = this.#requests
    const routing = { timeoutMs: settings.commandTimeoutMs }
    const [before, after] = await Promise.all([
      transport.command('client', ['info'], routing),
      transport.command(INLINE_CLIENT_INFO, [], routing),
    ])
    // Newer servers count their input, and Valkey's shared buffer always shows as empty.
    const added = fieldOf(after, 'tot-net-in') - fieldOf(before, 'tot-net-in')
    return Number.isNaN(added) ? fieldOf(after, 'qbuf') : added
  }
}

/** A number in a reply to CLIENT INFO, or NaN. */
function fieldOf(client: Reply, name: string): number {
  return Number(new RegExp(` ${name}=(\\d+)`).exec(asText(client))?.[1])
}
