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
  /** See `Routing.isWrite`. */
  readonly isWrite?: boolean
}

export interface PendingCommand extends Command, ListNode<PendingCommand> {
  readonly timeoutMs: number
  readonly isWrite: boolean
  readonly reject: (failure: RedisFailure) => void
  /** `undefined` until the command is sent. */
  connection: Connection | undefined
  replyCountAtSend: number
  dueAt: number
}

/** Commands with the same timeout expire in insertion order, so they can share one timer. */
interface TimeoutGroup {
  readonly commands: LinkedList<PendingCommand>
  timer: Timer | undefined
}

/**
 * Tracks unsettled commands and their timeouts. Most commands have the same timeout, so each costs
 * a linked-list insertion instead of a timer. A command has settled once its `list` is unset.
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
    const { timeoutMs } = command
    let group = this.#groups.get(timeoutMs)
    if (group === undefined) {
      group = { commands: new LinkedList(), timer: undefined }
      this.#groups.set(timeoutMs, group)
    }
    command.dueAt = responsiveNow(this.#clock) + timeoutMs
    group.commands.add(command)
    if (group.timer === undefined) this.#sweepAfter(timeoutMs, group, timeoutMs)
  }

  /** Returns `false` if the command has already settled. */
  take(command: PendingCommand): boolean {
    return (command.list as LinkedList<PendingCommand> | undefined)?.delete(command) ?? false
  }

  takeAll(): PendingCommand[] {
    const all = [...this.#groups.values()].flatMap(({ commands }) => commands.toArray())
    return all.filter((command) => this.take(command))
  }

  close(): void {
    for (const { timer } of this.#groups.values()) timer?.cancel()
    this.#groups.clear()
  }

  #sweepAfter(delayMs: number, group: TimeoutGroup, timeoutMs: number): void {
    const { commands } = group
    const sweep = (): void => {
      group.timer = undefined
      const now = responsiveNow(this.#clock)
      for (let due = commands.first; due && due.dueAt <= now; due = commands.first) {
        commands.delete(due)
        this.#onTimeout(due)
      }
      // A timeout callback may have added a command, which starts a new timer.
      if (group.timer) return
      if (commands.first) this.#sweepAfter(commands.first.dueAt - now, group, timeoutMs)
      else this.#groups.delete(timeoutMs)
    }
    group.timer = startIoTimeout(this.#clock, sweep, delayMs)
  }
}
