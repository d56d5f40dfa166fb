import { isatty } from 'node:tty'
import type { Occupant } from '../../index.ts'
import type { Voice } from './logger.ts'

/** Somebody at a terminal wonders after this long. */
const WONDER_MS = 1000

/** Tells who waits in line why nothing happens yet. */
export class Queue {
  readonly #voice: Voice
  readonly #lock: string
  readonly #around: readonly string[]
  #reason = ''
  #ahead = 0
  #timer: NodeJS.Timeout | undefined
  #warned = false

  constructor(voice: Voice, lock: string, env: NodeJS.ProcessEnv) {
    this.#voice = voice
    this.#lock = lock
    this.#around = (env['HOLDFAST_WITHIN'] ?? '').split(' ').filter((one) => one !== '')
  }

  /** The place in the line, at the beginning and whenever it moved. */
  stands(ahead: number, occupant: Occupant | undefined): void {
    this.#ahead = ahead
    this.#reason = occupant === undefined ? '' : ` ${holderOf(occupant)},`
    if (occupant !== undefined && this.#around.includes(occupant.identity)) this.#warn()
    if (this.#voice.isVerbose) this.#tell()
    else this.#timer ??= isatty(2) && !this.#voice.json ? this.#later() : undefined
  }

  /** It waits no more. */
  leave(): void {
    clearTimeout(this.#timer)
  }

  #later(): NodeJS.Timeout {
    return setTimeout(() => this.#tell(), WONDER_MS).unref()
  }

  #tell(): void {
    const place = `${this.#ahead} ahead in the line; waiting.`
    this.#voice.note('waiting', `lock ${JSON.stringify(this.#lock)}:${this.#reason} ${place}`, {
      lock: this.#lock,
      ahead: this.#ahead,
    })
  }

  /** The holder waits for the end of this very process. */
  #warn(): void {
    if (this.#warned) return
    this.#warned = true
    const message =
      `lock ${JSON.stringify(this.#lock)}: the holdfast run around this one holds it, so that this ` +
      'one waits for itself.'
    this.#voice.say('deadlock', message, { lock: this.#lock })
  }
}

function holderOf({ ours, identity, about }: Occupant): string {
  if (!ours) return 'held by another program'
  if (identity === '') return 'held by nobody, but kept (holdfast show tells more)'
  try {
    const { host, pid } = JSON.parse(about) as { host?: string; pid?: number }
    return pid === undefined ? 'held' : `held by process ${pid} on ${host}`
  } catch {
    return 'held'
  }
}
