import { setTimeout as wait } from 'node:timers/promises'
import {
  type AcquireOptions,
  EngineError,
  type Holdfast,
  type Lease,
  ReplicaError,
} from '../../index.ts'
import type { Arguments } from '../common/arguments.ts'
import { asCliError } from '../common/connection.ts'
import { CliError, EXIT } from '../common/exit.ts'
import { withoutSecrets } from '../common/secret.ts'
import { tellWarningsDaily, warningsTold } from '../common/warnings.ts'
import { duration } from '../terminal/text.ts'
import { connectBy, Silence } from './connect.ts'
import { environmentFor } from './environment.ts'
import { Voice } from './logger.ts'
import type { Wish } from './options.ts'
import { inherited } from './process/descriptors.ts'
import { outlivesTerminal } from './signals/nohup.ts'
import { Signals } from './signals/router.ts'
import { type Ending, runGuarded } from './supervisor.ts'
import { Queue } from './wait-reporters.ts'

/* One turn of a command under a lock, which `run` and `elect` have in common. */

/** What a command that runs under a lease has at hand. */
export interface Means {
  readonly holdfast: Holdfast
  readonly signals: Signals
  readonly voice: Voice
  readonly silence: Silence
  readonly url: string | undefined
  readonly env: NodeJS.ProcessEnv
  readonly descriptors: readonly number[]
}

/** Who asks for which lock, where it is, and until when to try to reach it. */
interface Aim {
  /** The command of holdfast, as `run`. */
  readonly command: string
  readonly lock: string
  readonly url: string | undefined
  readonly env: NodeJS.ProcessEnv
  /** By `performance.now()`; what has passed means one attempt. */
  readonly untilMs: number
}

/** How long one that has no more to do waits for connections to close. */
const CLOSE_MS = 500

/**
 * Opens the engine, puts every failure into words and an exit code, and ends this process with
 * that: Node would take a while to put away what nobody needs any more.
 */
export async function withVoice(
  args: Arguments,
  aim: Aim,
  work: (means: Means) => Promise<number>,
): Promise<never> {
  const { json, verbose, quiet } = args.options
  const clean = (text: string): string => withoutSecrets(text, aim.url ?? '')
  const manner = { json: json === true, verbose: verbose === true, quiet: quiet === true }
  const voice = new Voice({ ...manner, clean })
  const code = await spoken(voice, aim, work)
  await warningsTold()
  await voice.written
  process.exit(code)
}

async function spoken(
  voice: Voice,
  { command, lock, url, env, untilMs }: Aim,
  work: (means: Means) => Promise<number>,
): Promise<number> {
  const descriptors = inherited()
  const signals = new Signals({ ignoresHangup: outlivesTerminal(env) })
  const silence = new Silence(voice, lock)
  tellWarningsDaily(url ?? '', (message) => voice.warn('warning', `warning: ${message}`))
  let holdfast: Holdfast | undefined
  try {
    holdfast = await connectBy(url, untilMs, { signals, silence })
    const code = await work({ holdfast, signals, voice, silence, url, env, descriptors })
    if (code === EXIT.lost) await closeSoon(holdfast)
    else await holdfast.close()
    return code
  } catch (error) {
    // A signal that ended the wait says enough by itself.
    if (signals.exitCode !== undefined) {
      if (signals.interruptedByTerminal) await dieOf({ holdfast, signals, voice })
      await closeSoon(holdfast)
      return signals.exitCode
    }
    await holdfast?.close()
    const known = asCliError(error, url)
    if (!(known instanceof CliError)) throw known
    voice.say('error', known.message, { command, exitCode: known.exitCode })
    return known.exitCode
  } finally {
    signals.close()
  }
}

/** Connections to an engine that is away must not keep the exit code back. */
async function closeSoon(holdfast: Holdfast | undefined): Promise<void> {
  await Promise.race([holdfast?.close(), wait(CLOSE_MS)])
}

/**
 * Where an engine frees the lock as soon as it notices the death of holdfast, the guardian must
 * first get the time to stop the command: its grace, and a second to start.
 */
function delayOf({ engine }: Holdfast, { lockDelayMs, graceMs }: Wish): number {
  return engine.name === 'sqlite' ? Math.max(lockDelayMs, graceMs + 1000) : lockDelayMs
}

/** Acquires with the words that go with it; `undefined` when the lock was not granted in time. */
export async function granted<L>(
  { holdfast, signals, voice, silence, env }: Means,
  wish: Wish & { readonly refusedCode: number; readonly isExpected?: boolean },
  acquire: (holdfast: Holdfast, options: AcquireOptions) => Promise<L>,
): Promise<L | undefined> {
  const { name, untilMs, ttlMs, minHoldMs, label, refusedCode, isExpected = false } = wish
  // What it took to connect was a part of the wait.
  const leftMs = Math.ceil(untilMs - performance.now())
  const timeoutMs = wish.timeoutMs && Math.max(leftMs, Math.min(wish.timeoutMs, SHORT_MS))
  const lockDelayMs = delayOf(holdfast, wish)
  const quoted = JSON.stringify(name)
  const queue = new Queue(voice, name, env)
  const listening = [
    holdfast.on('waiting', ({ ahead, occupant }) => {
      silence.answered()
      queue.stands(ahead, occupant)
    }),
    holdfast.on('stalled', ({ error }) => silence.begins(error)),
    holdfast.on('resumed', () => silence.answered()),
  ]
  const since = performance.now()
  try {
    const lease = await withinTime(timeoutMs, (limit) => {
      return acquire(holdfast, {
        signal: signals.waiting,
        ttlMs,
        lockDelayMs,
        minHoldMs,
        throughOutages: true,
        ...(limit === undefined ? {} : { timeoutMs: limit }),
        ...(label === undefined ? {} : { label }),
      })
    })
    silence.ends()
    const waitedMs = Math.round(performance.now() - since)
    voice.whisper('granted', `lock ${quoted}: granted after ${duration(waitedMs)}.`, {
      lock: name,
      waitedMs,
    })
    return lease
  } catch (error) {
    if (!isTimeout(error)) throw error
    // Without the advice, which is for programs, and with the time that was given.
    const refusal = (error as Error).message
      .replace(/^Lock/, 'lock')
      .replace(/\. [^.]*\.$/, '.')
      .replace(/was not granted within \d+ ms/, () => {
        return wish.timeoutMs ? `was not granted within ${duration(wish.timeoutMs)}` : 'is taken'
      })
    const fields = { lock: name, exitCode: refusedCode }
    if (isExpected) voice.whisper('refused', refusal, fields)
    else voice.note('refused', refusal, fields)
    return undefined
  } finally {
    for (const off of listening) off()
    queue.leave()
    silence.rests()
  }
}

function isTimeout(error: unknown): boolean {
  return (error as { code?: unknown }).code === 'HOLDFAST_ACQUIRE_TIMEOUT'
}

/** An answer of the engine may take as long. */
const SHORT_MS = 500

/** Asks once in any case, however short the time to wait is: the lock may be free. */
async function withinTime<L>(
  timeoutMs: number | undefined,
  ask: (timeoutMs: number | undefined) => Promise<L>,
): Promise<L> {
  if (!timeoutMs || timeoutMs >= SHORT_MS) return await ask(timeoutMs)
  try {
    return await ask(0)
  } catch (taken) {
    if (!isTimeout(taken)) throw taken
    return await ask(timeoutMs).catch((error: unknown) => {
      // Without its replicas the engine did answer: the lock was free by then.
      const isUnanswered = error instanceof EngineError && !(error instanceof ReplicaError)
      throw isUnanswered ? taken : error
    })
  }
}

const MAX_START_ATTEMPTS = 10

/** Repeats an attempt whose lease expired before the command started. */
export async function untilStarted<T>(
  attempt: () => Promise<T | undefined>,
  { name }: Wish,
): Promise<T> {
  for (let attempts = 0; attempts < MAX_START_ATTEMPTS; attempts++) {
    const outcome = await attempt()
    if (outcome !== undefined) return outcome
  }
  throw new CliError(
    EXIT.lost,
    `lock ${JSON.stringify(name)}: the lease kept expiring before the command could start. Raise --ttl.`,
  )
}

/** How a turn under a lease ended. */
export interface RunEnd {
  /** The exit code of holdfast. */
  readonly code: number
  readonly lost: boolean
}

/**
 * Runs the command of a wish under its lease, releases, and tells how it ended. Resolves to
 * `undefined` if the lease expired before the command started: the caller acquires again.
 */
export async function underLease(
  lease: Lease,
  wish: Wish,
  means: Means,
): Promise<RunEnd | undefined> {
  const { holdfast, voice, signals } = means
  const { name, identity: holder, fence } = lease
  const held = { lock: name, holder, fence, engine: holdfast.engine.name, url: means.url }
  // A signal that came with the grant: the command is not even started.
  if (signals.exitCode !== undefined) {
    await lease.giveBack()
    if (signals.interruptedByTerminal) await dieOf(means)
    return { code: signals.exitCode, lost: false }
  }
  const { descriptors } = means
  const guarded = { ...wish, descriptors, env: environmentFor(means.env, held) }
  let ending: Ending | undefined
  try {
    ending = await runGuarded(lease, guarded, means)
  } catch (error) {
    // Nothing ran. Another machine may be able to start it, also within this --once-per.
    await holdfast.forceRelease(name, { only: [holder] }).catch(() => undefined)
    await lease.release().catch(() => false)
    throw error
  }
  if (ending === undefined) {
    await lease.giveBack()
    await holdfast.runtime.settled()
    return undefined
  }
  const kept = await giveBack(lease, voice)
  voice.whisper('ended', `lock ${JSON.stringify(name)}: the command ended with ${ending.code}.`, {
    lock: name,
    code: ending.code,
  })
  if (ending.lost) return { code: EXIT.lost, lost: true }
  if (!kept && ending.code === 0) {
    const quoted = JSON.stringify(name)
    voice.say('lost', `lock ${quoted}: the lease was lost while the command ran.`, { lock: name })
    return { code: EXIT.lost, lost: true }
  }
  if (signals.interruptedByTerminal && ending.code === EXIT.signal + 2) await dieOf(means)
  return { code: ending.code, lost: ending.overdue === true }
}

/** Whether the lease was still this process's when it was released. */
async function giveBack(lease: Lease, voice: Voice): Promise<boolean> {
  const { remainingMs } = lease
  const validUntil = performance.now() + remainingMs
  try {
    // A lease that expired only while its release was delayed did cover the command.
    return (await lease.release()) || (remainingMs > 0 && performance.now() >= validUntil)
  } catch (error) {
    const problem = (error as Error).message
    const quoted = JSON.stringify(lease.name)
    const message = `lock ${quoted}: it could not be released, and ends by itself (${problem})`
    voice.say('unreleased', message, { lock: lease.name })
    return true
  }
}

/**
 * Dies of SIGINT, as the command did or a wait that it ended: a shell that runs a script of such
 * commands ends the script only when it sees that.
 */
async function dieOf({
  holdfast,
  signals,
  voice,
}: Pick<Means, 'signals' | 'voice'> & { readonly holdfast: Holdfast | undefined }): Promise<void> {
  await closeSoon(holdfast)
  await voice.written
  signals.close()
  process.kill(process.pid, 'SIGINT')
}
