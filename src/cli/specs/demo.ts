import { type CommandSpec, HELP_OPTION } from '../common/arguments/spec.ts'

export const MAX_PROCESSES = 50
export const MAX_TASK_MS = 3_600_000

export const DEMO: CommandSpec = {
  name: 'demo',
  summary: 'Watch processes compete for one lock.',
  usage: ['demo [options]'],
  description: [
    'Starts several processes that compete for one lock, and draws a timeline of when ' +
      'each one held it.',
  ],
  options: [
    {
      name: 'processes',
      value: 'n',
      text: `Number of processes: 1 to ${MAX_PROCESSES}, 5 by default.`,
    },
    {
      name: 'task-ms',
      value: 'ms',
      text: `Task duration in milliseconds: 1 to ${MAX_TASK_MS}, 1200 by default.`,
    },
    {
      name: 'try',
      text:
        'Make every process try once, at the same time. One acquires the lock and holds it ' +
        'until all the others have given up.',
    },
    {
      name: 'crash',
      text:
        'Kill the first holder during its task. The next waiter takes over, and a fencing ' +
        "token check rejects the first holder's delayed write.",
    },
    {
      name: 'url',
      value: 'url',
      text:
        'Engine URL, such as redis://localhost:6379. The default is HOLDFAST_URL, or else a ' +
        'temporary SQLite file.',
    },
    {
      name: 'redis',
      text:
        'Use Redis or Valkey at localhost:6379. If none is running, start a temporary ' +
        'redis-server or valkey-server from HOLDFAST_REDIS_SERVER or PATH.',
    },
    {
      name: 'ui',
      text:
        'Serve the web UI until Ctrl-C, with live contention, a deadlock and a hung holder to ' +
        'force-release. This always uses a temporary SQLite file.',
    },
    { name: 'port', value: 'n', text: 'The port for --ui; a free one by default.' },
    { name: 'json', text: 'Print each event as a line of JSON, followed by a summary.' },
    HELP_OPTION,
  ],
  notes: [
    'Set NO_COLOR or TERM=dumb to disable colours and animation on a terminal.',
    'Each JSON object has "type" and "atMs" (milliseconds since the start). The "summary" ' +
      'object has scene, lock, engine, processes, durationMs, interrupted and ok; granted ' +
      'and refused (process counts); completed, killed and failed (task counts); overlaps ' +
      'and maxConcurrentHolders (computed from the intervals); staleWritesRefused (writes ' +
      'rejected by fencing); and intervals (each with process, fence, fromMs, toMs and ' +
      'ending).',
  ],
  examples: [
    { text: 'Run five processes without a server.', line: 'holdfast demo' },
    {
      text: 'Show recovery from a crash on Redis.',
      line: 'holdfast demo --crash --processes 3 --redis',
    },
  ],
  exitCodes: [
    ['0', 'No holders overlapped, and every process had the expected outcome.'],
    ['1', 'Holders overlapped, or a process had an unexpected outcome.'],
    ['69', 'The engine is unreachable or unusable.'],
    ['128+n', 'Terminated by signal n: 130 after Ctrl-C, or 141 if the output pipe closed.'],
  ],
}
