import { closedError, EngineError, HoldfastError } from '../../core/contract/errors.ts'
import { atEndOfTick } from '../../system/tick.ts'
import type { StoreClient, Task } from './store-client.ts'
import type { Priority } from './turns.ts'

const MAX_NAMES = 32
/** Limits one call, and ends a batch, which must not need a longer timeout than its members. */
const MAX_SHARED_CHARACTERS = 16_384

/** A method of the store, for one log and for several. `undefined` stands for a skipped log. */
interface Method<Call, Reply> {
  one(call: Call, signal: AbortSignal): Promise<Reply>
  many(
    calls: readonly Call[],
    signal: AbortSignal,
  ): Promise<readonly (Reply | undefined)[]> | undefined
}

interface Member<Call> {
  readonly task: Task
  readonly priority: () => Priority
  /** Builds the call each time that it is sent, because it can contain a deadline. */
  readonly prepare: (isShared: boolean) => Call
}

interface Batch<Call, Reply> {
  readonly task: Task
  readonly members: Member<Call>[]
  readonly replies: Promise<readonly (Reply | undefined)[]>
}

/** Lets calls on different logs that wait for a turn together share one call of the store. */
export class Batches<Call, Reply> {
  readonly #client: StoreClient
  readonly #method: Method<Call, Reply>
  /** The batches that can still be joined. */
  readonly #open = new Map<Priority, Batch<Call, Reply>>()
  readonly #batchTasks = new Map<Task, Task>()

  constructor(client: StoreClient, method: Method<Call, Reply>) {
    this.#client = client
    this.#method = method
  }

  /** A call that the store skips in a batch is sent again alone. */
  async send(member: Member<Call>, mayShare: boolean): Promise<Reply> {
    const { task, prepare, priority } = member
    if (mayShare && (task.size ?? 0) <= MAX_SHARED_CHARACTERS) {
      const reply = await this.#join(member, priority())
      if (reply !== undefined) return reply
    }
    return await this.#client.call(
      task,
      (signal) => this.#method.one(prepare(false), signal),
      priority(),
    )
  }

  /** Like `StoreClient.expedite`, for a task that may be in a batch. */
  expedite(task: Task): void {
    this.#client.expedite(this.#batchTasks.get(task) ?? task)
  }

  async #join(member: Member<Call>, priority: Priority): Promise<Reply | undefined> {
    const { task } = member
    const batch = this.#open.get(priority) ?? this.#start(task, priority)
    if (batch.members.some((other) => other.task.lock === task.lock)) return undefined
    const count = batch.members.push(member)
    const size = batch.members.reduce((sum, other) => sum + (other.task.size ?? 0), 0)
    if (count === MAX_NAMES || size >= MAX_SHARED_CHARACTERS) this.#open.delete(priority)
    this.#batchTasks.set(task, batch.task)
    try {
      return (await batch.replies)[count - 1]
    } catch (error) {
      if (error instanceof HoldfastError && error.code === 'HOLDFAST_CLOSED') {
        throw closedError(task.lock)
      }
      if (!(error instanceof EngineError) || batch.members.length === 1) throw error
      // The refusal may concern only one of the names.
      if (!error.transient) return undefined
      throw this.#client.errorFor(task, error)
    } finally {
      this.#batchTasks.delete(task)
    }
  }

  #start(task: Task, priority: Priority): Batch<Call, Reply> {
    const members: Member<Call>[] = []
    const close = (): void => {
      if (this.#open.get(priority) === batch) this.#open.delete(priority)
    }
    const send = async (signal: AbortSignal): Promise<readonly (Reply | undefined)[]> => {
      close()
      const calls = members.map(({ prepare }) => prepare(members.length > 1))
      if (calls.length === 1) return [await this.#method.one(calls[0] as Call, signal)]
      return (await this.#method.many(calls, signal)) ?? []
    }
    const replies = new Promise<void>(atEndOfTick)
      .then(() => this.#client.call(task, send, priority))
      .finally(close)
    const batch = { task, members, replies }
    this.#open.set(priority, batch)
    return batch
  }
}
