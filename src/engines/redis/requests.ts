import { closedError } from '../../core/contract/errors.ts'
import { isLogging, logCommand } from '../../system/command-log.ts'
import { namingPermission } from './acl-errors.ts'
import { RedisFailure, type RedisPort, type Reply } from './clients/base/port.ts'
import { engineError } from './errors.ts'
import type { ReplicaSettings, ReplicaWrites } from './replicas/writes.ts'
import type { ScriptCall } from './script-calls.ts'

/** The answer of a script, and which server ran it. */
export interface ScriptAnswer {
  /** A number alone is the only entry. */
  readonly reply: readonly Reply[]
  readonly server: string
}

/** The answer of a script that may grant leases, and how many replicas have it. */
export interface Granting extends ScriptAnswer {
  /** `undefined` where no replica is asked. */
  readonly replicas?: number
}

/** How often a call waits for others that send its script, before it does so itself. */
const MOST_LESSONS = 3

type PortCommand = Parameters<RedisPort['command']>

/** Sends what the engine asks for, and puts failures into the words of the core. */
export class Requests {
  readonly #port: RedisPort
  readonly #replicas: ReplicaWrites | undefined
  readonly #commandTimeoutMs: number
  readonly #command: (...command: PortCommand) => Promise<Reply>
  #closed = false

  constructor(port: RedisPort, commandTimeoutMs: number, replicas?: ReplicaWrites) {
    this.#port = port
    this.#replicas = replicas
    this.#commandTimeoutMs = commandTimeoutMs
    this.#command = (name, args, options) => port.command(name, args, options)
  }

  /** What replicas are asked for; `undefined` when they are not. */
  get replicas(): ReplicaSettings | undefined {
    return this.#replicas?.settings
  }

  /**
   * Runs a script; `lock` names what it is about, for messages. `patienceMs` is how long it may
   * take, where that is less than a command may.
   */
  run(
    operation: string,
    call: ScriptCall,
    lock?: string,
    patienceMs?: number,
  ): Promise<ScriptAnswer> {
    return this.#evaluate(operation, call, lock, this.#command, patienceMs)
  }

  /** Runs a script that may grant or prolong leases, and asks the replicas where that is wanted. */
  grant(
    operation: string,
    call: ScriptCall,
    lock?: string,
    patienceMs?: number,
  ): Promise<Granting> {
    const writes = this.#replicas
    return writes === undefined
      ? this.run(operation, call, lock, patienceMs)
      : this.#confirmed(writes, operation, call, lock, patienceMs)
  }

  async #confirmed(
    writes: ReplicaWrites,
    operation: string,
    call: ScriptCall,
    lock: string | undefined,
    patienceMs: number | undefined,
  ): Promise<Granting> {
    let replicas = 0
    const through = async (...command: PortCommand): Promise<Reply> => {
      const confirmed = await writes.send(...command, grantsAny)
      replicas = confirmed.replicas
      return confirmed.reply
    }
    const answer = await this.#evaluate(operation, call, lock, through, patienceMs)
    return { ...answer, replicas }
  }

  /** Runs a command and turns its failure into what the core understands. */
  async send<T>(
    operation: string,
    lock: string | undefined,
    command: (port: RedisPort, timeoutMs: number) => Promise<T>,
  ): Promise<T> {
    if (this.#closed) throw closedError()
    try {
      return await command(this.#port, this.#commandTimeoutMs)
    } catch (error) {
      throw engineError(operation, error, lock)
    }
  }

  async close(): Promise<void> {
    this.#closed = true
    await Promise.all([this.#replicas?.close(), this.#port.close()])
  }

  /** Every take and release comes by here: what only a failure needs is made when it comes. */
  #evaluate(
    operation: string,
    call: ScriptCall,
    lock: string | undefined,
    command: (...command: PortCommand) => Promise<Reply>,
    patienceMs?: number,
  ): Promise<ScriptAnswer> {
    const answer = this.#run(operation, call, lock, command, patienceMs)
    if (isLogging) {
      const script = `${call.script.name}.lua`
      void logCommand({ engine: 'redis', operation, lock, script }, answer)
    }
    return answer
  }

  async #run(
    operation: string,
    { script, keys, args, argsFor }: ScriptCall,
    lock: string | undefined,
    command: (...command: PortCommand) => Promise<Reply>,
    patienceMs = Number.POSITIVE_INFINITY,
  ): Promise<ScriptAnswer> {
    if (this.#closed) throw closedError()
    let server = ''
    const [key = ''] = keys
    const options: PortCommand[2] = {
      timeoutMs: Math.min(this.#commandTimeoutMs, patienceMs),
      key,
      answered: (name) => {
        server = name
      },
    }
    // Loops are faster here than spread or concat.
    const words = (first: string, own = args): (string | number)[] => {
      const all: (string | number)[] = [first, keys.length]
      for (const word of keys) all.push(word)
      for (const word of own) all.push(word)
      return all
    }
    const routing = (first: string): PortCommand[2] =>
      argsFor ? { ...options, argsFor: (other) => words(first, argsFor(other)) } : options
    const { sha1, source } = script
    for (let tries = 1; ; tries++) {
      try {
        return { reply: listOf(await command('evalsha', words(sha1), routing(sha1))), server }
      } catch (error) {
        try {
          if (!isUnknownScript(error)) throw error
          const known = lessonsOf(this.#port)
          const lesson = `${sha1} ${this.#port.serverOf(key)}`
          const other = known.get(lesson)
          if (other === undefined || tries === MOST_LESSONS) {
            const answer = command('eval', words(source), routing(source))
            teach(known, lesson, answer)
            return { reply: listOf(await answer), server }
          }
          await other
        } catch (failure) {
          throw engineError(operation, namingPermission(failure, script, keys), lock)
        }
      }
    }
  }
}

/** Scripts that are being sent whole, by script and server, and when that is answered. */
type Lessons = Map<string, Promise<void>>

const lessons = new WeakMap<object, Lessons>()

/**
 * After a restart or a failover every call finds that its script is unknown: thousands at once
 * would send as many copies, and end by timeout. All who share connections share the lessons.
 */
function lessonsOf(port: RedisPort): Lessons {
  const connections = port.connections ?? port
  const known = lessons.get(connections)
  if (known !== undefined) return known
  const none: Lessons = new Map()
  lessons.set(connections, none)
  return none
}

/** Others with the same script wait for this answer. */
function teach(all: Lessons, lesson: string, answer: Promise<unknown>): void {
  const ended = answer
    .catch(() => undefined)
    .then(() => {
      if (all.get(lesson) === ended) all.delete(lesson)
    })
  all.set(lesson, ended)
}

/** The server never saw the script, or forgot it: restarted, failed over, SCRIPT FLUSH. */
function isUnknownScript(error: unknown): boolean {
  return error instanceof RedisFailure && error.kind === 'noscript'
}

function listOf(reply: Reply): readonly Reply[] {
  return Array.isArray(reply) ? (reply as readonly Reply[]) : [reply]
}

/** Whether an answer of acquire.lua or renew.lua tells of a lease. */
function grantsAny(reply: Reply): boolean {
  if (!Array.isArray(reply)) return typeof reply === 'number'
  return reply[0] === 'held' || reply.some((each) => Array.isArray(each) && each[0] === 'held')
}
