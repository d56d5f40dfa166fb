import { channel, subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { AcquireTrace, HoldTrace, RenewTrace } from 'holdfast'

export interface Traced {
  acquire: AcquireTrace
  hold: HoldTrace
  renew: RenewTrace
}

const MOMENTS = ['start', 'end', 'asyncStart', 'asyncEnd', 'error'] as const

/** Everything that the channels tell until `stop`, each as "acquire start", with its message. */
export class ChannelLog {
  readonly events: string[] = []
  readonly messages: { [K in keyof Traced]: Traced[K][] } = { acquire: [], hold: [], renew: [] }
  /** Places in front, at each `holdfast:waiting`. */
  readonly ahead: number[] = []
  readonly #ends: (() => void)[] = []

  constructor(kinds: readonly (keyof Traced)[] = ['acquire', 'hold', 'renew']) {
    for (const kind of kinds) {
      for (const moment of MOMENTS) {
        this.#subscribe(`tracing:holdfast:${kind}:${moment}`, (message) => {
          this.events.push(`${kind} ${moment}`)
          if (moment === 'start') (this.messages[kind] as unknown[]).push(message)
        })
      }
    }
    this.#subscribe('holdfast:waiting', (message) => {
      this.events.push('waiting')
      this.ahead.push((message as AcquireTrace).ahead ?? -1)
    })
  }

  /** What was told of one kind since the last look. */
  drain(kind: keyof Traced): string[] {
    const own = this.events.filter((each) => each.startsWith(kind))
    const rest = this.events.filter((each) => !each.startsWith(kind))
    this.events.splice(0, this.events.length, ...rest)
    return own.map((each) => each.slice(kind.length + 1))
  }

  stop(): void {
    for (const end of this.#ends.splice(0)) end()
  }

  #subscribe(name: string, listener: (message: unknown) => void): void {
    const receive = (message: unknown) => listener(message)
    subscribe(name, receive)
    this.#ends.push(() => unsubscribe(name, receive))
  }
}

/** Whether anybody listens on any channel of Holdfast. */
export function hasSubscribers(): boolean {
  const names = ['acquire', 'hold', 'renew'].flatMap((kind) =>
    MOMENTS.map((moment) => `tracing:holdfast:${kind}:${moment}`),
  )
  return ['holdfast:waiting', ...names].some((name) => channel(name).hasSubscribers)
}
