import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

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
   * @param {import('node:child_process').ChildProcess} child
   * @param {NodeJS.Signals} [signal]
   */
  own(child, signal = 'SIGKILL') {
    const kill = () => child.kill(signal)
    process.once('exit', kill)
    const exited = new Promise((resolve) => child.once('exit', resolve).on('error', resolve))
    this.defer(async () => {
      kill()
      await exited
      process.off('exit', kill)
    })
    return child
  }

  temporaryFolder() {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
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

// Below the ports that the system assigns to outgoing connections.
let nextPort = 11_000 + Math.floor(Math.random() * 18_000)

/** @returns {Promise<number>} */
export async function freePort() {
  const port = nextPort++
  const probe = createServer().listen(port, '127.0.0.1')
  try {
    await once(probe, 'listening')
  } catch (error) {
    if (error.code === 'EADDRINUSE') return await freePort()
    throw error
  }
  await once(probe.close(), 'close')
  return port
}

/**
 * Polls until `check` resolves to a truthy value, and returns it.
 * @param {string} description
 * @param {() => Promise<any>} check
 */
export async function waitFor(description, check) {
  let cause
  for (let attempt = 0; attempt < 1200; attempt++) {
    try {
      const value = await check()
      if (value) return value
    } catch (error) {
      cause = error
    }
    await sleep(25)
  }
  throw new Error(`Timed out waiting for ${description}.`, { cause })
}
