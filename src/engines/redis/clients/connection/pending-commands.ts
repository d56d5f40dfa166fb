import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { responsiveNow } from '../../../../core/timing/timeout.ts'
import { LinkedList, type ListNode } from '../../../../core/util/linked-list.ts'
import type { RedisFailure } from '../base/transport.ts'
import type { Command, Connection } from '../protocol/connection.ts'
import { startIoTimeout } from './io-timeout.ts'

export interface CommandOptions {
  readonly timeoutMs: number
  readonly asking?: boolean
  /** See `Routing.blocking`. */
  readonly blocking?: boolean | undefined
}

export interface PendingCommand extends Command, ListNode<PendingCommand> {
  readonly timeoutMs: number
  readonly reject: (failure: RedisFailure) => void
  /** `undefined` until the command is sent. */
  connection: Connection | undefined
  replyCountAtSend: number
  dueAt: number
  /** `undefined` once the command has settled. */
  group: TimeoutGroup | undefined
}

/** Commands with the same timeout expire in insertion order, so they can share one timer. */
class TimeoutGroup {
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #onTimeout: (command: PendingCommand) => void
  readonly #onEmpty: (timeoutMs: number) => void
  readonly #pending = new LinkedList<PendingCommand>()
  #timer: Timer | undefined

  constructor(
    clock: Clock,
    timeoutMs: number,
    onTimeout: (command: PendingCommand) => void,
    onEmpty: (timeoutMs: number) => void,
  ) {
    this.#clock = clock
    this.#timeoutMs = timeoutMs
    this.#onTimeout = onTimeout
    this.#onEmpty = onEmpty
  }

  add(command: PendingCommand): void {
    command.group = this
    command.dueAt = responsiveNow(this.#clock) + this.#timeoutMs
    this.#pending.add(command)
    this.#timer ??= startIoTimeout(this.#clock, this.#sweep, this.#timeoutMs)
  }

  remove(command: PendingCommand): void {
    this.#pending.delete(command)
    command.group = undefined
  }

  removeAll(): PendingCommand[] {
    const commands = this.#pending.toArray()
    for (const command of commands) this.remove(command)
    return commands
  }

  close(): void {
    this.#timer?.cancel()
    this.#timer = undefined
  }

  readonly #sweep = (): void => {
    this.#timer = undefined
    const now = responsiveNow(this.#clock)
    for (
      let command = this.#pending.first;
      command && command.dueAt <= now;
      command = this.#pending.first
    ) {
      this.remove(command)
      this.#onTimeout(command)
    }
    // A timeout callback may have added a command, which starts a new timer.
    if (this.#timer) return
    const { first } = this.#pending
    if (first) this.#timer = startIoTimeout(this.#clock, this.#sweep, first.dueAt - now)
    else this.#onEmpty(this.#timeoutMs)
  }
}

/**
 * Tracks unsettled commands and their timeouts. Most commands have the same timeout, so each costs
 * a linked-list insertion instead of a timer.
 */
export class PendingCommands {
  readonly #clock: Clock
  readonly #onTimeout: (command: PendingCommand) => void
  readonly #groups = new Map<number, TimeoutGroup>()

  /** A command is removed before it is passed to `onTimeout`. */
  constructor(clock: Clock, onTimeout: (command: PendingCommand) => void) {
    this.#clock = clock
    this.#onTimeout = onTimeout
  }

  add(command: PendingCommand): void {
    let group = this.#groups.get(command.timeoutMs)
    if (!group) {
      group = new TimeoutGroup(this.#clock, command.timeoutMs, this.#onTimeout, this.#deleteGroup)
      this.#groups.set(command.timeoutMs, group)
    }
    group.add(command)
  }

  takeAll(): PendingCommand[] {
    return [...this.#groups.values()].flatMap((group) => group.removeAll())
  }

  close(): void {
    for (const group of this.#groups.values()) group.close()
    this.#groups.clear()
  }

  readonly #deleteGroup = (timeoutMs: number): void => {
    this.#groups.delete(timeoutMs)
  }
}
