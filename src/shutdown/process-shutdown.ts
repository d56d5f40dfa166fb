import type { Holdfast } from '../core/holdfast.ts'
import { monotonicMs } from '../system/timers.ts'
import { delay } from './delay.ts'
import { type ShutdownServer, type ShutdownSettings, sharedFinishMs } from './options.ts'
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
/** A pool waits for a hung query, whose work must not outlive its lease. */
const ON_CLOSED_MS = 2000

/**
 * The shutdown of this process. All instances share it, because a request to any server can use
 * any of them. Other copies and versions of the package call `add`, so its signature must stay.
 */
export class ProcessShutdown {
  readonly #calls: (ShutdownSettings & { readonly holdfast: Holdfast })[] = []
  readonly #servers = new Map<ShutdownServer, ServerDrain>()
  #phase: 'running' | 'stopping' = 'running'

  constructor() {
    for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => void this.#run())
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
    const finishMs = sharedFinishMs(this.#calls)
    const pauseMs = Math.min(MAX_PAUSE_MS, finishMs * PAUSE_SHARE)
    const interrupted = secondInterrupt()
    const drained = Promise.all(
      servers.map((server) => attempt('Closing a server', () => server.drain(pauseMs))),
    )
    // `close` waits for the work of its own instance, but that work may still need another one.
    const ready = instances.length > 1 ? drained.then(() => whenIdle(instances)) : drained
    await Promise.all(instances.map((holdfast) => close(holdfast, finishMs, ready, interrupted)))
    await Promise.race([drained, delay(RESPONSE_MS)])
    for (const server of servers) server.destroy()
    const callbacks = new Set(this.#calls.map(({ onClosed }) => onClosed))
    await Promise.all([...callbacks].map((each) => attempt('onClosed', () => limit(each))))
    // Node prints warnings, such as `closed-during-work`, asynchronously.
    await delay(0)
    process.exit()
  }
}

async function whenIdle(instances: readonly Holdfast[]): Promise<void> {
  await Promise.all(instances.map(({ runtime }) => runtime.leases.whenIdle()))
}

async function close(
  holdfast: Holdfast,
  finishMs: number,
  ready: Promise<unknown>,
  interrupted: Promise<void>,
): Promise<void> {
  const startedAt = monotonicMs()
  holdfast.runtime.startStopping()
  await Promise.race([ready, delay(finishMs * REQUEST_SHARE), interrupted])
  // With 0, `close` would release the lock of a callback that is still running.
  void interrupted.then(() => holdfast.close({ finishMs: 1 }))
  await holdfast.close({ finishMs: Math.max(1, finishMs - (monotonicMs() - startedAt)) })
}

async function secondInterrupt(): Promise<void> {
  await delay(ECHO_MS)
  await new Promise((resolve) => process.once('SIGINT', resolve))
}

async function limit(onClosed: () => unknown): Promise<void> {
  const timeout = async (): Promise<never> => {
    await delay(ON_CLOSED_MS)
    throw new Error(
      `It did not finish within ${ON_CLOSED_MS} ms. Check for a hung query, or a client that was not returned to its pool.`,
    )
  }
  await Promise.race([onClosed(), timeout()])
}

/** Reports a failed step, and lets the shutdown continue. */
async function attempt(what: string, step: () => Promise<void>): Promise<void> {
  try {
    await step()
  } catch (error) {
    // oxlint-disable-next-line no-console -- Like an uncaught error, this explains the exit code.
    console.error(`shutDownOnSignal: ${what} failed.`, error)
    process.exitCode ||= 1
  }
}
