import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { responsiveNow } from '../../../../core/timing/timeout.ts'
import { LinkedList, type ListNode } from '../../../../core/util/linked-list.ts'
import type { RedisFailure, Reply } from '../base/port.ts'
import type { Command, Connection } from '../protocol/connection.ts'
import { limit } from './io-timeout.ts'

export interface CommandOptions {
  readonly timeoutMs: number
  readonly asking?: boolean
}

/** What becomes of a command, in the words of its connection. */
export interface Outcomes {
  answered(command: PendingCommand, reply: Reply): void
  refused(command: PendingCommand, error: unknown): void
}

/** A command somebody waits for. */
export class PendingCommand implements Command, ListNode<PendingCommand> {
  readonly name: string
  readonly args: readonly (string | number)[]
  readonly asking: boolean
  readonly timeoutMs: number
  readonly resolve: (reply: Reply) => void
  readonly reject: (failure: RedisFailure) => void
  /** Where it was written; `undefined` while it was not. */
  connection: Connection | undefined
  /** Replies the connection had received when the command was written. */
  repliesBefore = 0
  dueAt = 0
  /** The group it stands in; `undefined` once it is settled. */
  group: LimitGroup | undefined
  list: object | undefined
  previous: PendingCommand | undefined
  next: PendingCommand | undefined
  follower: Command | undefined
  readonly #outcomes: Outcomes

  constructor(
    outcomes: Outcomes,
    name: string,
    args: readonly (string | number)[],
    options: CommandOptions,
    resolve: (reply: Reply) => void,
    reject: (failure: RedisFailure) => void,
  ) {
    this.#outcomes = outcomes
    this.name = name
    this.args = args
    this.asking = options.asking ?? false
    this.timeoutMs = options.timeoutMs
    this.resolve = resolve
    this.reject = reject
  }

  answered(reply: Reply): void {
    this.#outcomes.answered(this, reply)
  }

  refused(error: unknown): void {
    this.#outcomes.refused(this, error)
  }
}

/** Commands with equal time limits fall due in the order they came: one timer serves them. */
class LimitGroup {
  readonly #clock: Clock
  readonly #timeoutMs: number
  readonly #expire: (command: PendingCommand) => void
  readonly #done: (timeoutMs: number) => void
  readonly #pending = new LinkedList<PendingCommand>()
  #timer: Timer | undefined

  constructor(
    clock: Clock,
    timeoutMs: number,
    expire: (command: PendingCommand) => void,
    done: (timeoutMs: number) => void,
  ) {
    this.#clock = clock
    this.#timeoutMs = timeoutMs
    this.#expire = expire
    this.#done = done
  }

  add(command: PendingCommand): void {
    command.group = this
    command.dueAt = responsiveNow(this.#clock) + this.#timeoutMs
    this.#pending.add(command)
    this.#timer ??= limit(this.#clock, this.#sweep, this.#timeoutMs)
  }

  remove(command: PendingCommand): void {
    this.#pending.delete(command)
    command.group = undefined
  }

  removeAll(): PendingCommand[] {
    const all = this.#pending.toArray()
    for (const command of all) this.remove(command)
    return all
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
      this.#expire(command)
    }
    // What an expired command set off may have added commands and with them a timer.
    if (this.#timer) return
    const { first } = this.#pending
    if (first) this.#timer = limit(this.#clock, this.#sweep, first.dueAt - now)
    else this.#done(this.#timeoutMs)
  }
}

/**
 * All commands that are not settled, with a time limit on each. Commands come by the ten thousand a
 * second and mostly with the same limit, so a command costs two links in a list and no timer.
 */
export class PendingCommands {
  readonly #clock: Clock
  readonly #expire: (command: PendingCommand) => void
  readonly #groups = new Map<number, LimitGroup>()

  /** `expire` gets each command whose time is over, already taken out. */
  constructor(clock: Clock, expire: (command: PendingCommand) => void) {
    this.#clock = clock
    this.#expire = expire
  }

  add(command: PendingCommand): void {
    let group = this.#groups.get(command.timeoutMs)
    if (!group) {
      group = new LimitGroup(this.#clock, command.timeoutMs, this.#expire, this.#groupDone)
      this.#groups.set(command.timeoutMs, group)
    }
    group.add(command)
  }

  /** Says whether the command was still open, and takes it out. */
  take(command: PendingCommand): boolean {
    if (!command.group) return false
    command.group.remove(command)
    return true
  }

  /** Takes out every open command. */
  takeAll(): PendingCommand[] {
    return [...this.#groups.values()].flatMap((group) => group.removeAll())
  }

  close(): void {
    for (const group of this.#groups.values()) group.close()
    this.#groups.clear()
  }

  readonly #groupDone = (timeoutMs: number): void => {
    this.#groups.delete(timeoutMs)
  }
}
