/**
 * Takes turns at a lock and writes down what happens. What it writes is in the file at once, so
 * that a kill loses nothing of it. Moments are milliseconds of the monotonic clock, which all
 * processes of a machine share.
 */
import { openSync, readSync, writeSync } from 'node:fs'
import { setTimeout as pause } from 'node:timers/promises'
import { openResource } from './resource-client.mjs'

export const now = () => Number(process.hrtime.bigint()) / 1e6
const between = ([least, most]) => least + Math.random() * (most - least)

export class Member {
  stopping = false
  #settings
  #journal
  #counter
  #resource
  #locks
  #turns = 0

  constructor(settings) {
    this.#settings = settings
    this.#journal = openSync(settings.journal, 'a')
    this.#counter = counterIn(settings.counter)
  }

  note(what, entry) {
    writeSync(this.#journal, `${JSON.stringify({ what, ...entry })}\n`)
  }

  async open() {
    this.#resource = await openResource(this.#settings.resource)
    this.#locks = await this.#opened()
  }

  async serve() {
    const { loops, callsPerSecond } = this.#settings
    this.note('ready', { at: now() })
    if (this.#locks) {
      const work = Array.from({ length: loops }, () => this.#loop())
      if (callsPerSecond > 0) work.push(this.#makeCalls(callsPerSecond))
      await Promise.all(work)
      await this.#locks.close()
    }
    this.note('closed', { at: now() })
    this.#resource.close()
  }

  async #opened() {
    const { open } = await import(this.#settings.maker)
    while (!this.stopping) {
      try {
        return await open(this.#settings)
      } catch (error) {
        this.note('failed', { at: now(), stage: 'connect', code: error.code ?? error.name })
        await pause(20)
      }
    }
    return undefined
  }

  async #loop() {
    while (!this.stopping) await this.#takeTurn()
  }

  /** Takes the lock, works under it, and leaves. */
  async #takeTurn() {
    const { name, lock, kind, capacity, waitMs: timeoutMs } = this.#settings
    this.#turns += 1
    const turn = `${name}.${this.#turns}`
    const permits = capacity === 1 || Math.random() < 0.3 ? capacity : 1
    this.note('ask', { turn, lock, at: now(), permits, capacity })
    let lease
    try {
      const waits = () => this.note('waits', { turn, at: now() })
      lease = await this.#locks.acquire(lock, { kind, permits, capacity, timeoutMs, waits })
    } catch (error) {
      this.note('failed', { turn, at: now(), stage: 'acquire', code: error.code ?? String(error) })
      await pause(between([5, 30]))
      return
    }
    const at = now()
    // What holds now held a moment ago, and so at the moment that is written down.
    if (lease.held) this.note('enter', { turn, at, fence: lease.fence })
    else this.note('late', { turn, at, fence: lease.fence })
    if (lease.held) await this.#work(lease, turn, permits === capacity)
    this.note('exit', { turn, at: now() })
    try {
      const there = await lease.release()
      this.note('released', { turn, at: now(), there })
    } catch (error) {
      this.note('failed', { turn, at: now(), stage: 'release', code: error.code ?? String(error) })
    }
  }

  /** Whether the lease stands; what is written is a moment at which it did for certain. */
  #stands(lease, turn) {
    const at = now()
    if (lease.held) {
      this.note('held', { turn, at })
      return true
    }
    // Who asks is told by all ways at once.
    this.#told(lease, turn)
    return false
  }

  #told({ signal: { aborted, reason } }, turn) {
    this.note('told', { turn, at: now(), signalled: aborted, why: reason?.message })
  }

  async #work(lease, turn, alone) {
    const { lock, careless, longShare, longHoldMs, holdMs, lookMs } = this.#settings
    const resource = this.#resource
    const tell = () => this.#told(lease, turn)
    if (lease.signal.aborted) tell()
    else lease.signal.addEventListener('abort', tell)
    const { fence } = lease
    const endMs = now() + between(Math.random() < longShare ? longHoldMs : holdMs)
    const seen = alone ? await resource.read(lock, fence, turn) : undefined
    const readAt = now()
    const read = alone ? this.#counter.read() : 0
    let standing = this.#stands(lease, turn)
    while ((standing || careless) && now() < endMs && !this.stopping) {
      await pause(Math.min(lookMs, Math.max(1, endMs - now())))
      // Who was told once stays out.
      standing &&= careless || this.#stands(lease, turn)
    }
    if (!alone) return
    if (standing || careless) {
      this.note('update', { turn, at: now(), read, readAt })
      this.#counter.write(read + 1)
      const at = now()
      this.note('updated', { turn, at, held: lease.held })
    }
    if (seen === 'refused') {
      this.note('refused', { turn, at: now(), held: this.#stands(lease, turn), late: !standing })
      return
    }
    // Also when the lease is lost: to refuse that is the resource's part, and the fence's.
    const written = await resource.write(lock, fence, turn, seen + 1)
    if (written === 'refused') {
      this.note('refused', { turn, at: now(), held: lease.held, late: !standing })
    } else if (!standing) this.note('accepted', { turn, at: now(), fence })
  }

  /** Takes and leaves free locks at an even pace, whatever becomes of the calls before. */
  async #makeCalls(callsPerSecond) {
    const open = new Set()
    let [due, beat] = [0, now()]
    while (!this.stopping) {
      await pause(5)
      const at = now()
      // What the machine slept through is not caught up with.
      due += (Math.min(at - beat, 50) * callsPerSecond) / 1000
      beat = at
      for (; due >= 1; due -= 1) {
        const call = this.#call().finally(() => open.delete(call))
        open.add(call)
      }
    }
    this.note('served', { at: now() })
    await Promise.all(open)
  }

  #calls = 0
  #servedAt = 0

  async #call() {
    const { name, waitMs: timeoutMs } = this.#settings
    this.#calls += 1
    const free = `call-${name}-${this.#calls % 999}`
    try {
      const lease = await this.#locks.acquire(free, { kind: 'mutex', capacity: 1, timeoutMs })
      const at = now()
      if (at - this.#servedAt > 20) {
        this.note('served', { at })
        this.#servedAt = at
      }
      await lease.release()
    } catch (error) {
      this.note('failed', { at: now(), stage: 'call', code: error.code ?? String(error) })
    }
  }
}

/** A number in a file that nobody guards but the lock. */
function counterIn(path) {
  const file = openSync(path, 'r+')
  const bytes = Buffer.alloc(16)
  return {
    read() {
      readSync(file, bytes, 0, 16, 0)
      return Number(bytes.toString())
    },
    write(value) {
      bytes.write(String(value).padStart(16))
      writeSync(file, bytes, 0, 16, 0)
    },
  }
}
