import type { Clock } from '../../core/contract/clock.ts'
import { UnsupportedError } from '../../core/contract/errors.ts'
import { ServerClock } from '../shared/server-clock.ts'
import { errorForTask, isSchemaUnusable, type PostgresTask } from './errors.ts'
import type { Executor } from './executor.ts'
import { OLDEST_USABLE_VERSION, UPGRADE_ADVICE } from './schema.ts'

/** Short enough for clock drift to be negligible. */
const MAX_CLOCK_SAMPLE_AGE_MS = 60_000

const TOO_OLD =
  `The PostgreSQL schema holdfast is older than version ${OLDEST_USABLE_VERSION}, so calls could ` +
  `deadlock and fencing tokens could fall. ${UPGRADE_ADVICE}`

/** What an engine knows about its server: the time, and whether it can use the schema and batches. */
export class Handshake {
  readonly serverClock: ServerClock
  readonly #executor: Executor
  readonly #clock: Clock
  #canBatch: boolean | undefined
  #pending: Promise<void> | undefined
  #shared: Promise<void> | undefined
  #hasTriedUpgrade = false

  constructor(executor: Executor, clock: Clock) {
    this.serverClock = new ServerClock(clock)
    this.#executor = executor
    this.#clock = clock
  }

  get canBatch(): boolean {
    return this.#canBatch === true
  }

  get isDue(): boolean {
    return this.#canBatch === undefined
  }

  /** Runs the handshake, unless one that is in progress succeeds. */
  async ensure(task: PostgresTask): Promise<void> {
    if (this.#pending !== undefined) await this.#pending
    if (!this.isDue) return
    const handshake = this.run(task)
    this.#pending = handshake.catch(() => undefined)
    await handshake
  }

  /** Like `ensure`, for calls of any number. They also share a failure. */
  async share(task: PostgresTask): Promise<void> {
    this.#shared ??= this.ensure({ operation: 'connect', lock: undefined }).finally(() => {
      this.#shared = undefined
    })
    await this.#shared.catch((error: unknown) => {
      throw errorForTask(error, task)
    })
  }

  /** Samples the server's clock, and upgrades an outdated schema or refuses an unusable one. */
  async run(task: PostgresTask): Promise<void> {
    const sentAt = this.#clock.now()
    const [serverUs, ...flags] = (await this.#executor.call(task, 'time', '')).split(' ')
    this.sampleClock(sentAt, Number(serverUs), false)
    if (flags.includes('unusable')) {
      // The handshake stays due, so that calls work once an operator has upgraded the schema.
      this.#canBatch = undefined
      const isUpgraded = flags.includes('older') && (await this.#executor.upgradeSchema(task))
      if (!isUpgraded) throw new UnsupportedError(TOO_OLD)
      this.#canBatch = true
      return
    }
    this.#canBatch = flags.includes('batch')
    if (!flags.includes('older') || this.#hasTriedUpgrade) return
    this.#hasTriedUpgrade = true
    // The old functions still work if this fails.
    if (await this.#executor.upgradeSchema(task).catch(() => false)) this.#canBatch = true
  }

  sampleClock(sentAt: number, serverUs: number, wasLate: boolean): void {
    const { serverClock } = this
    // No delay can explain a timestamp in the future.
    const hasJumped = wasLate && serverUs > serverClock.latestUsAt(this.#clock.now())
    if (hasJumped) serverClock.record(sentAt, serverUs)
    else serverClock.refine(sentAt, serverUs, MAX_CLOCK_SAMPLE_AGE_MS)
  }

  /** The schema may have been dropped, or replaced with an older one by a restore or a failover. */
  noteBatchFailure(error: unknown): void {
    if (isSchemaUnusable(error)) this.#canBatch = undefined
  }
}
