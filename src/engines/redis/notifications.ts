import type { Clock } from '../../core/contract/clock.ts'
import { startTimeout } from '../../core/timing/timeout.ts'
import type { RedisPort } from './clients/base/port.ts'

/** Is told what comes on the channels. Neither call may throw. */
export interface ChannelListener {
  message(text: string): void
  /** A subscription is up, the first time or again: messages may have been missed. */
  ready(): void
}

interface GrantChannel {
  readonly subscription: { close(): Promise<void> }
  readonly awaitingReady: Set<() => void>
  isUp: boolean
  isLate: boolean
}

/** How long a waiter may go without looks until its subscription is up. */
const PATIENCE_MS = 250

/**
 * The channels on which servers tell the waiters of this process of their grants: one, or on a
 * Cluster one for each server.
 */
export class GrantChannels {
  readonly #port: RedisPort
  readonly #clock: Clock
  readonly #listener: ChannelListener
  readonly #channels = new Map<string, GrantChannel>()

  constructor(port: RedisPort, clock: Clock, listener: ChannelListener) {
    this.#port = port
    this.#clock = clock
    this.#listener = listener
  }

  /** Whether what is said on the channel comes here. */
  hears(channel: string): boolean {
    return this.#channels.get(channel)?.isUp === true
  }

  /**
   * A subscription is made when somebody waits for the first time, and kept. Waits a while until it
   * is up, and says whether it is: looks do without it. Where it was late before, nobody waits: a
   * user without the right to channels would pay for that at every lock.
   */
  async listen(channel: string): Promise<boolean> {
    const opened = this.open(channel)
    if (opened.isUp || opened.isLate) return opened.isUp
    await new Promise<void>((resolve) => {
      const wake = () => {
        timer.cancel()
        opened.awaitingReady.delete(wake)
        resolve()
      }
      const late = () => {
        opened.isLate = true
        wake()
      }
      const timer = startTimeout(this.#clock, late, PATIENCE_MS)
      opened.awaitingReady.add(wake)
    })
    return opened.isUp
  }

  async close(): Promise<void> {
    for (const each of this.#channels.values()) wakeAll(each)
    await Promise.all([...this.#channels.values()].map(({ subscription }) => subscription.close()))
  }

  /** Begins to listen, if nobody did yet. */
  open(channel: string): GrantChannel {
    const known = this.#channels.get(channel)
    if (known !== undefined) return known
    const subscription = this.#port.subscribe(channel, {
      message: (text) => this.#listener.message(text),
      ready: () => {
        opened.isUp = true
        opened.isLate = false
        this.#listener.ready()
        wakeAll(opened)
      },
      broken: () => {
        opened.isUp = false
      },
    })
    const opened: GrantChannel = {
      subscription,
      awaitingReady: new Set(),
      isUp: false,
      isLate: false,
    }
    this.#channels.set(channel, opened)
    return opened
  }
}

function wakeAll({ awaitingReady }: GrantChannel): void {
  for (const wake of awaitingReady) wake()
}
