import { rmSync } from 'node:fs'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { startRelay } from '../../scripts/servers/relay.mjs'

/** Owns processes and temporary folders, so that a failure or interrupt leaves none behind. */
export class Resources {
  /** @type {(() => unknown)[]} */
  #cleanups = []
  #closed = false

  /** @param {() => unknown} cleanup Runs on `close`, in reverse order of registration. */
  defer(cleanup) {
    this.#cleanups.push(cleanup)
    if (!this.#closed) return
    void this.close()
    throw new Error('The scenario has already ended.')
  }

  /**
   * @template {import('../../scripts/servers/daemon.mjs').Daemon} Server
   * @param {Server} server
   * @param {NodeJS.Signals} [signal] Ends it on `close`.
   */
  async start(server, signal) {
    this.defer(() => server.kill(signal))
    await server.start()
    return server
  }

  /** @param {import('node:child_process').ChildProcess} child */
  own(child) {
    const kill = () => child.kill('SIGKILL')
    process.once('exit', kill)
    const exited = new Promise((resolve) => child.once('exit', resolve).on('error', resolve))
    this.defer(async () => {
      kill()
      await exited
      process.off('exit', kill)
    })
    return child
  }

  /**
   * Puts a local server behind a relay, which counts the bytes.
   * @param {string} url
   * @param {import('../../scripts/servers/relay.mjs').Profile} [profile]
   */
  async relay(url, profile) {
    const relay = await startRelay(Number(new URL(url).port), profile)
    this.defer(() => relay[Symbol.asyncDispose]())
    return Object.assign(relay, { url: relay.urlFor(url) })
  }

  temporaryFolder() {
    const folder = temporaryFolder('holdfast-bench-')
    this.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 3 }))
    return folder
  }

  /**
   * Runs `work` with resources that are freed as soon as it ends.
   * @template T
   * @param {(scope: Resources) => Promise<T>} work
   */
  async scoped(work) {
    const scope = new Resources()
    this.defer(() => scope.close())
    try {
      return await work(scope)
    } finally {
      await scope.close()
    }
  }

  async close() {
    this.#closed = true
    while (this.#cleanups.length > 0) {
      try {
        await this.#cleanups.pop()()
      } catch (error) {
        // The other resources must still be freed, and the results saved.
        console.error(error)
      }
    }
  }
}
