import { setTimeout as sleep } from 'node:timers/promises'
import { entryPoint, libraryFolder } from '../suite/library.mjs'
import { now } from '../suite/overlap.mjs'

/** @typedef {{ atMs: number, name: number, worker: number }} Arrival */

/**
 * @param {import('../contenders/index.mjs').Lock} lock
 * @param {number} workMs
 * @param {(hold: number[]) => void} record Receives the start, end and fencing token of the hold.
 */
async function work(lock, workMs, record) {
  const grant = await lock.acquire()
  const from = now()
  await sleep(workMs)
  record([from, now(), grant?.fence ?? Number.NaN])
  await lock.release(grant)
}

/** @param {import('./main.mjs').Worker} worker */
export function serviceTasks({ client, prefix, index }) {
  let onTick = () => {}
  return {
    /**
     * Makes each call at its time, whether or not earlier calls have finished.
     * @param {{ arrivals: Arrival[], label: string, startAt: number, workMs: number,
     *   deadlineMs: number }} plan `startAt` is a time of `now`, and the others are relative to it.
     */
    async serve({ arrivals, label, startAt, workMs, deadlineMs }) {
      /** @param {number} ms */
      const until = (ms) => sleep(Math.max(0, ms - (now() - startAt) / 1e6))
      /** @type {{ name: number, calledAt: number, hold?: number[] }[]} */
      const calls = []
      /** @param {Arrival} arrival */
      const call = async ({ atMs, name }) => {
        await until(atMs)
        const record = { name, calledAt: now() }
        calls.push(record)
        await work(client.lock(`${prefix}${label}:${name}`), workMs, (hold) => {
          record.hold = hold
        })
      }
      const own = arrivals.filter(({ worker }) => worker === index)
      await Promise.race([Promise.allSettled(own.map(call)), until(deadlineMs)])
      return { calls }
    },

    /**
     * Each caller acquires one lock again as soon as it has released it.
     * @param {{ callers: number, endAt: number, workMs: number, drainMs: number }} plan
     */
    async saturate({ callers, endAt, workMs, drainMs }) {
      const lock = client.lock(`${prefix}saturated`)
      /** @type {number[]} */
      const holds = []
      const repeat = async () => {
        while (now() < endAt) {
          // As in `serve`, a failed call is part of the result.
          await work(lock, workMs, (hold) => holds.push(...hold)).catch(() => sleep(workMs))
        }
      }
      const deadline = sleep(Math.max(0, endAt - now()) / 1e6 + drainMs)
      await Promise.race([Promise.all(Array.from({ length: callers }, repeat)), deadline])
      return { holds }
    },

    /** @param {{ everyMs: number }} timing */
    async scheduleJob(timing) {
      const { schedule } = await import(entryPoint(libraryFolder, './schedule'))
      schedule(client.holdfast, `${prefix}job`, timing, () => onTick())
    },

    /** @param {{ ticks: number }} options */
    awaitTicks: ({ ticks }) =>
      new Promise((resolve) => {
        let left = ticks
        onTick = () => --left === 0 && resolve()
      }),
  }
}
