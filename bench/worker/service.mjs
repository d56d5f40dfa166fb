import { setTimeout as sleep } from 'node:timers/promises'
import { KNOWN_NAMES, knownName } from '../scenarios/loads.mjs'
import { entryPoint, libraryFolder } from '../suite/library.mjs'
import { now } from '../suite/overlap.mjs'

/** @import { Lock } from '../contenders/index.mjs' */
/** @typedef {ReturnType<typeof import('../scenarios/loads.mjs').arrivalsOf>[number]} Arrival */

/**
 * @param {Lock} lock
 * @param {number} workMs
 * @param {(hold: number[]) => void} record Receives the start, end and fencing token of the hold.
 * @param {AbortSignal} [deadline] A later grant is released at once, and not recorded.
 */
async function work(lock, workMs, record, deadline) {
  const grant = await lock.acquire()
  if (!deadline?.aborted) {
    const from = now()
    if (workMs > 0) await sleep(workMs)
    record([from, now(), grant?.fence ?? Number.NaN])
  }
  await lock.release(grant)
}

/** @type {(length: number, caller: (_: unknown, index: number) => Promise<unknown>) => Promise<unknown>} */
const inParallel = (length, caller) => Promise.all(Array.from({ length }, caller))

/** @param {import('./main.mjs').Worker} worker */
export function serviceTasks({ client, prefix, index }) {
  let ticks = 0
  let newNames = 0
  /** @param {string} name */
  const use = async (name) => {
    const lock = client.lock(`${prefix}${name}`)
    await lock.release(await lock.acquire())
  }
  return {
    /**
     * Uses every known name and as many new ones, and then continues up to `calls`.
     * @param {{ calls?: number, contended: boolean }} plan With `contended`, the
     *   processes also compete for one lock meanwhile.
     */
    async warmUpService({ calls = 0, contended }) {
      let pairs = 0
      const continues = () => pairs < KNOWN_NAMES || 2 * pairs < calls
      const useFree = async () => {
        while (continues()) {
          await use(knownName(index, pairs++))
          await use(`warm-up:${index}:${newNames++}`)
        }
      }
      const compete = async () => {
        while (continues()) await use('warm-up')
      }
      await Promise.all(
        (contended ? [useFree, compete] : [useFree]).map((loop) => inParallel(2, loop)),
      )
    },

    /**
     * Makes each call at its time, whether or not earlier calls have finished. It also awaits those
     * that miss the deadline, so that no backlog slows the next contender.
     * @param {{ arrivals: Arrival[], startAt: number, workMs: number, deadlineMs: number }} plan
     *   `startAt` is a time of `now`, and the others are relative to it.
     */
    async serve({ arrivals, startAt, workMs, deadlineMs }) {
      /** @param {number} ms */
      const until = (ms) => Math.max(0, Math.round(ms - (now() - startAt) / 1e6))
      const deadline = AbortSignal.timeout(until(deadlineMs))
      /** @type {{ name: string, calledAt: number, hold: number[] }[]} */
      const served = []
      /** @param {Arrival} arrival */
      const call = async ({ atMs, name }) => {
        await sleep(until(atMs))
        const calledAt = now()
        const lock = client.lock(`${prefix}${name}`, deadline)
        await work(lock, workMs, (hold) => served.push({ name, calledAt, hold }), deadline)
      }
      await Promise.allSettled(arrivals.filter(({ worker }) => worker === index).map(call))
      return { served, operations: served.length }
    },

    /**
     * Each caller acquires one lock again as soon as it has released it.
     * @param {{ endAt: number, callers: number, workMs: number }} plan
     */
    async saturate({ endAt, callers, workMs }) {
      const lock = client.lock(`${prefix}saturated`)
      /** @type {number[]} */
      const holds = []
      let failed = 0
      await inParallel(callers, async () => {
        while (now() < endAt) {
          // As in `serve`, a failed call is part of the result.
          await work(lock, workMs, (hold) => holds.push(...hold)).catch(() => {
            failed++
            return sleep(workMs)
          })
        }
      })
      return { holds, failed }
    },

    /**
     * Visits the locks in turn, `atOnce` at a time. A visit is a burst of calls that do no work.
     * @param {{ locks: number, visits: number, atOnce: number, calls: number }} plan
     */
    async visitLocks({ locks, visits, atOnce, calls }) {
      /** @type {number[][]} */
      const holdsByLock = Array.from({ length: locks }, () => [])
      const loops = Math.min(locks, atOnce)
      await inParallel(loops, async (_, first) => {
        for (let visit = first; visit < visits; visit += loops) {
          const lock = client.lock(`${prefix}visited:${visit % locks}`)
          const holds = holdsByLock[visit % locks]
          await inParallel(calls, () => work(lock, 0, (hold) => holds.push(...hold)))
        }
      })
      return { holdsByLock, operations: visits * calls }
    },

    /** @param {{ everyMs: number }} timing */
    async scheduleJob(timing) {
      const { schedule } = await import(entryPoint(libraryFolder, './schedule'))
      schedule(client.holdfast, `${prefix}job`, timing, () => ticks++)
    },

    /** No tick falls within the measurement. */
    async scheduleIdleJobs() {
      const { schedule } = await import(entryPoint(libraryFolder, './schedule'))
      for (const job of [1, 2, 3, 4, 5]) {
        const cron = `0 ${(new Date().getUTCHours() + 2 + job) % 24} * * *`
        schedule(client.holdfast, `${prefix}daily:${job}`, { cron }, () => ticks++)
      }
    },

    campaign() {
      void client.holdfast.election(`${prefix}leader`).lead(() => new Promise(() => {}))
    },

    countTicks: () => ({ ticks }),
  }
}
