import { jsonLine } from '../../../terminal/text.ts'
import type { Reporter } from '../scene/coordinator.ts'

export function createJsonReporter(stdout: NodeJS.WritableStream): Reporter {
  const print = (value: object): void => void stdout.write(`${jsonLine(value, roundTimes)}\n`)
  return {
    start({ scene, lock, processes, taskMs, ttlMs, backend: { engine, description: server } }) {
      print({ type: 'start', atMs: 0, scene, lock, processes, taskMs, ttlMs, engine, server })
    },
    update(events) {
      for (const event of events) {
        // JSON reports the start of a task, but not its progress.
        if (event.type !== 'executes') print(event)
        else if (event.progress === 0) print({ ...event, progress: undefined })
      }
    },
    finish: (summary) => print({ type: 'summary', atMs: summary.durationMs, ...summary }),
  }
}

function roundTimes(_key: string, value: unknown): unknown {
  return typeof value === 'number' ? Number(value.toFixed(3)) : value
}
