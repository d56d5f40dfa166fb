import { channel, subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { AcquireTrace, HoldTrace, RenewTrace } from 'holdfast'

export interface Traced {
  acquire: AcquireTrace
  hold: HoldTrace
  renew: RenewTrace
}

const PHASES = ['start', 'end', 'asyncStart', 'asyncEnd', 'error'] as const

/** Records diagnostics channel events, such as "acquire start", and their messages until `stop`. */
export class ChannelLog {
  readonly events: string[] = []
  readonly messages: { [K in keyof Traced]: Traced[K][] } = { acquire: [], hold: [], renew: [] }
  /** The number of entries ahead, at each `holdfast:waiting`. */
  readonly ahead: number[] = []
  readonly #ends: (() => void)[] = []

  constructor(kinds: readonly (keyof Traced)[] = ['acquire', 'hold', 'renew']) {
    for (const kind of kinds) {
      for (const phase of PHASES) {
        this.#subscribe(`tracing:holdfast:${kind}:${phase}`, (message) => {
          this.events.push(`${kind} ${phase}`)
          if (phase === 'start') (this.messages[kind] as unknown[]).push(message)
        })
      }
    }
    this.#subscribe('holdfast:waiting', (message) => {
      this.events.push('waiting')
      this.ahead.push((message as AcquireTrace).ahead ?? -1)
    })
  }

  /** Removes and returns the recorded events of one kind. */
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

/** Whether any Holdfast channel has a subscriber. */
export function hasSubscribers(): boolean {
  const names = ['acquire', 'hold', 'renew'].flatMap((kind) =>
    PHASES.map((phase) => `tracing:holdfast:${kind}:${phase}`),
  )
  return ['holdfast:waiting', ...names].some((name) => channel(name).hasSubscribers)
}
