import type { Holdfast } from '../core/holdfast.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { monotonicMs } from '../system/timers.ts'
import { delay } from './delay.ts'
import { holdsLock, LastStep } from './last-step.ts'
import { type ShutdownServer, type ShutdownSettings, sharedFinishMs } from './options.ts'
import { attempt, report } from './report.ts'
import { ServerDrain } from './server-drain.ts'

/** The rest of `finishMs` is for work that acquired its lock at the last moment. */
const REQUEST_SHARE = 0.8
/** A drain needs up to three pauses, which must fit into the requests' share. */
const PAUSE_SHARE = 0.2
const MAX_PAUSE_MS = 1000
/** npm forwards a Ctrl-C that the process has also received from the terminal. */
const ECHO_MS = 500
/** For the responses to requests whose calls ended during `close`. */
const RESPONSE_MS = 250
/** It counts from the deadline at the latest, and so overlaps the time that `close` may take. */
const ON_ERROR_MS = 2000
const POLL_MS = 10
/** A pool waits for a hung query, whose work must not outlive its lease. */
const ON_CLOSED_MS = 2000

const EARLY_EXIT =
  'the process exited before its work and connections had ended. If another signal handler exits, move its clean-up to onClosed. A cluster primary must wait for its workers.'

const TIMEOUT_ADVICE = {
  onDrain: 'Shorten the work that it waits for, or raise finishMs.',
  onClosed: 'Check for a hung query, or a client that was not returned to its pool.',
}

/**
 * The shutdown of this process. All instances share it, because a request to any server can use
 * any of them. Other copies and versions of the package call `add`, so its signature must stay, and
 * an instance may lack the internals that were added after 0.7.0.
 */
export class ProcessShutdown {
  readonly supportsOnDrain: boolean = true
  readonly #calls: (ShutdownSettings & { readonly holdfast: Holdfast })[] = []
  readonly #servers = new Map<ShutdownServer, ServerDrain>()
  #phase: 'running' | 'stopping' = 'running'

  constructor() {
    // It runs first, to notice if another handler exits.
    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
      process.prependListener(signal, () => void this.#run())
    }
  }

  add(holdfast: Holdfast, settings: ShutdownSettings): void {
    this.#calls.push({ ...settings, holdfast })
    for (const server of settings.servers) {
      if (!this.#servers.has(server)) this.#servers.set(server, new ServerDrain(server))
    }
  }

  async #run(): Promise<void> {
    if (this.#phase !== 'running') return
    this.#phase = 'stopping'
    const servers = [...this.#servers.values()]
    const instances = [...new Set(this.#calls.map(({ holdfast }) => holdfast))]
    const runtimes = instances.map(({ runtime }) => runtime)
    const finishMs = sharedFinishMs(this.#calls)
    const deadline = monotonicMs() + finishMs
    const interrupted = secondInterrupt()
    let awaitsOnDrain = this.#calls.some(({ onDrain }) => onDrain !== undefined)
    const onExit = (): void => {
      if (awaitsOnDrain || isBusy(runtimes, servers)) report(EARLY_EXIT)
    }
    process.once('exit', onExit)

    const pauseMs = Math.min(MAX_PAUSE_MS, finishMs * PAUSE_SHARE)
    // A load balancer may still send new connections.
    const paused = servers.length > 0 ? delay(pauseMs) : Promise.resolve()
    const disconnected = servers.map((server) =>
      paused.then(() => attempt('Closing a server', () => server.drain(pauseMs))),
    )
    // This comes second, or the clients that it disconnects would reconnect.
    const stopped = paused.then(async () => {
      await this.#callAll('onDrain', remainingMs(deadline))
      awaitsOnDrain = false
    })
    const drained = Promise.all([...disconnected, stopped])
    const lastStep = new LastStep(runtimes)
    await closeAll(instances, lastStep, deadline, drained, interrupted)
    await Promise.race([stopped, interrupted])
    await Promise.race([drained, delay(RESPONSE_MS)])
    // Only the exit stops such work from running beside the next holder.
    if (!lastStep.hasAbortedWork) {
      await Promise.race([awaitErrorHandlers(runtimes, deadline), interrupted])
    }

    process.off('exit', onExit)
    destroyConnections(servers)
    await this.#callAll('onClosed', ON_CLOSED_MS)
    // Node prints warnings, such as `closed-during-work`, asynchronously.
    await delay(0)
    if (runtimes.some(isHandlingError)) {
      report(
        `a job's onError did not finish before the exit, so its error may be unreported. Run "holdfast jobs" to see the failed runs.`,
      )
    }
    process.exit()
  }

  async #callAll(hook: keyof typeof TIMEOUT_ADVICE, limitMs: number): Promise<void> {
    const callbacks = new Set(this.#calls.flatMap((call) => call[hook] ?? []))
    const timeout = async (): Promise<never> => {
      await delay(limitMs)
      throw new Error(`It did not finish within ${limitMs} ms. ${TIMEOUT_ADVICE[hook]}`)
    }
    await Promise.all(
      [...callbacks].map((each) => attempt(hook, () => Promise.race([each(), timeout()]))),
    )
  }
}

/** Stops schedules at once, closes the instances after the drain, and waits for the last step. */
async function closeAll(
  instances: readonly Holdfast[],
  lastStep: LastStep,
  deadline: number,
  drained: Promise<unknown>,
  interrupted: Promise<void>,
): Promise<void> {
  const runtimes = instances.map(({ runtime }) => runtime)
  for (const runtime of runtimes) {
    runtime.exiting = true
    runtime.startStopping()
  }
  const mustClose = Promise.race([delay(remainingMs(deadline) * REQUEST_SHARE), interrupted])
  await Promise.race([drained.then(() => lastStep.beforeClose()), mustClose])

  const startedAt = monotonicMs()
  // `close` waits for the work of its own instance, but that work may still need another one.
  if (runtimes.length > 1) {
    await Promise.race([Promise.all(runtimes.map(({ leases }) => leases.whenIdle())), mustClose])
  }
  // With 0, `close` would release the lock of a callback that is still running.
  const close = (ms: number): Promise<unknown> =>
    Promise.all(instances.map((holdfast) => holdfast.close({ finishMs: Math.max(1, ms) })))
  void interrupted.then(() => close(0))
  await close(remainingMs(deadline))
  await lastStep.afterClose(startedAt, Promise.race([delay(remainingMs(deadline)), interrupted]))
}

function remainingMs(deadline: number): number {
  return Math.max(0, Math.floor(deadline - monotonicMs()))
}

async function secondInterrupt(): Promise<void> {
  await delay(ECHO_MS)
  await new Promise((resolve) => process.once('SIGINT', resolve))
}

function isHandlingError({ runningErrorHandlers }: Runtime): boolean {
  return runningErrorHandlers > 0
}

async function awaitErrorHandlers(runtimes: readonly Runtime[], deadline: number): Promise<void> {
  const limit = Math.min(monotonicMs(), deadline) + ON_ERROR_MS
  // A job reports its error after its release.
  await delay(0)
  while (runtimes.some(isHandlingError) && monotonicMs() < limit) await delay(POLL_MS)
}

function destroyConnections(servers: readonly ServerDrain[]): void {
  const count = servers.reduce((sum, { connections }) => sum + connections, 0)
  for (const server of servers) server.destroy()
  if (count === 0) return
  report(
    `destroyed ${count} open ${count === 1 ? 'connection' : 'connections'}. End streams and WebSockets in onDrain, or raise finishMs for slow requests.`,
  )
}

function isBusy(runtimes: readonly Runtime[], servers: readonly ServerDrain[]): boolean {
  const isWorking = runtimes.some((runtime) => holdsLock(runtime) || isHandlingError(runtime))
  return isWorking || servers.some(({ connections }) => connections > 0)
}
