import { readdirSync, readFileSync } from 'node:fs'
import { cpus } from 'node:os'
import { sum } from './statistics.mjs'

/** The time of all cores so far, and the part of it in which they were busy. */
export function machineCpuMs() {
  const times = cpus().map((cpu) => cpu.times)
  const totalMs = sum(times.flatMap((each) => Object.values(each)))
  return { totalMs, busyMs: totalMs - sum(times.map(({ idle }) => idle)) }
}

/**
 * Reads a server's CPU time by thread, because the total of a process has a resolution of 10 ms.
 * @returns {(pids: number[]) => number} Microseconds so far, or `NaN` on systems other than Linux.
 */
export function cpuMeter() {
  /** @type {Map<string, number>} Keeps the last reading of threads that have exited. */
  const byThread = new Map()
  return (pids) => {
    for (const pid of pids) {
      for (const thread of ifRunning(() => readdirSync(`/proc/${pid}/task`)) ?? []) {
        const text = ifRunning(() => readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8'))
        if (text) byThread.set(thread, Number.parseInt(text, 10) / 1000)
      }
    }
    return sum([...byThread.values()]) || Number.NaN
  }
}

/**
 * @template T
 * @param {() => T} read
 */
function ifRunning(read) {
  try {
    return read()
  } catch {
    return undefined
  }
}
