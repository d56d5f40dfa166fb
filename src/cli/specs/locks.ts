import { CONNECTION_OPTIONS, type CommandSpec, HELP_OPTION, jsonOption } from '../common/spec.ts'

export const STATUS: CommandSpec = {
  name: 'status',
  summary: 'Show what is stuck and why.',
  usage: ['status [prefix] [options]'],
  description: [
    'Prints the engine and namespace, the recovery state, deadlocks, the longest waits with their ' +
      'root blockers, the oldest holds, and failed or overdue jobs. It changes nothing.',
  ],
  options: [...CONNECTION_OPTIONS, jsonOption('the report'), HELP_OPTION],
  examples: [
    { text: 'Find out why calls are waiting.', line: 'holdfast status' },
    {
      text: 'Count deadlocks in a script.',
      line: "holdfast status --json | jq '.deadlocks | length'",
    },
  ],
  firstArgument: 'lock',
}

export const LIST: CommandSpec = {
  name: 'list',
  summary: 'List the locks that are held.',
  usage: ['list [prefix] [options]'],
  description: [
    'Prints each held lock with its holder. Locks that come and go meanwhile may be missing.',
  ],
  options: [
    { name: 'names', text: 'Print the names only, one per line.' },
    { name: 'waiting', text: 'Only locks that have waiters.' },
    {
      name: 'sort',
      value: 'key',
      text: 'Sort by name (default), waiters (most first), wait or held (longest first).',
    },
    ...CONNECTION_OPTIONS,
    jsonOption('each lock'),
    HELP_OPTION,
  ],
  examples: [
    { text: 'All that are held.', line: 'holdfast list' },
    { text: 'The longest queues first.', line: 'holdfast list --waiting --sort waiters' },
    {
      text: 'Those whose names start with report:, as JSON.',
      line: 'holdfast list report: --json',
    },
  ],
  firstArgument: 'lock',
}

export const SHOW: CommandSpec = {
  name: 'show',
  summary: 'Show who holds a lock and who waits for it.',
  usage: ['show <name> [options]'],
  description: [
    'Prints the holders with host, process, time, fence and the life left of the lease, and the ' +
      'line of waiters. It changes nothing.',
  ],
  options: [...CONNECTION_OPTIONS, jsonOption('the lock'), HELP_OPTION],
  examples: [
    { text: 'Who is it?', line: 'holdfast show report:daily' },
    {
      text: 'The fence of the holder, in a script.',
      line: "holdfast show report:daily --json | jq '.holders[0].fence'",
    },
  ],
  exitCodes: [
    ['0', 'Somebody holds the lock or waits for it, or it is recovering.'],
    ['1', 'The lock is free.'],
  ],
  firstArgument: 'lock',
}

export const WATCH: CommandSpec = {
  name: 'watch',
  summary: 'Watch holders and waiters come and go.',
  usage: ['watch [name] [options]'],
  description: [
    'Redraws the locks, or one of them, until q or Ctrl-C. Deadlocks and the longest waits come ' +
      'first. If the output is not a terminal, it prints the differences between samples.',
    'It samples, so it misses holds that are shorter than the interval, and is not an audit log. ' +
      'On Redis it scans about 20,000 unrelated keys per second, so in a large database new locks ' +
      'appear late.',
  ],
  options: [
    {
      name: 'interval',
      value: 'time',
      text: 'Time between samples: from 0.05 seconds, 0.5 by default.',
    },
    { name: 'prefix', value: 'text', text: 'Only locks whose names start with this.' },
    ...CONNECTION_OPTIONS.map((option) =>
      option.name === 'prefix' ? { ...option, name: 'key-prefix' } : option,
    ),
    jsonOption('each lock that differs from the last sample'),
    HELP_OPTION,
  ],
  examples: [
    { text: 'Everything that is held.', line: 'holdfast watch' },
    { text: 'One lock.', line: 'holdfast watch report:daily' },
  ],
  firstArgument: 'lock',
}

export const RELEASE: CommandSpec = {
  name: 'release',
  summary: 'Take a lock away from its holder.',
  usage: ['release <name> --force [options]'],
  description: [
    'Ends the leases of all holders and lets the next in line in. It says whose leases they ' +
      'are, and asks first; a holder who gets the lock meanwhile keeps it. The holders learn it at their next renewal; until then they work on, ' +
      'so a resource should check the fence.',
    'It also ends the recovery pause of a lost long lease, but not a server-wide pause.',
  ],
  options: [
    { name: 'force', short: 'f', text: 'Needed: say that you mean it.' },
    { name: 'yes', short: 'y', text: 'Do not ask.' },
    ...CONNECTION_OPTIONS,
    jsonOption('what was released'),
    HELP_OPTION,
  ],
  examples: [
    { text: 'After a look at who holds it.', line: 'holdfast release report:daily --force' },
    { text: 'In a script.', line: 'holdfast release report:daily --force --yes' },
  ],
  exitCodes: [
    ['0', 'The lock was released, or nobody held it.'],
    ['1', 'You said no.'],
  ],
  firstArgument: 'lock',
}

export const RECOVERY: CommandSpec = {
  name: 'recovery',
  summary: 'Show or end the pause after data loss.',
  usage: ['recovery [options]', 'recovery end [options]'],
  description: [
    'After a restart or failover that may have lost leases, new grants are paused until those ' +
      'leases have expired. This command shows the remaining time.',
    '"recovery end" ends the pause for all locks, after a confirmation. Use it only if the ' +
      'earlier holders have stopped, or if your resources check fencing tokens. If a lost long ' +
      'lease pauses a single lock, "release --force" ends only that pause.',
  ],
  options: [
    { name: 'yes', short: 'y', text: 'End the pause without a confirmation.' },
    ...CONNECTION_OPTIONS,
    jsonOption('the result'),
    HELP_OPTION,
  ],
  examples: [
    { text: 'Show the remaining time.', line: 'holdfast recovery' },
    { text: 'End the pause from a script.', line: 'holdfast recovery end --yes' },
  ],
  exitCodes: [
    ['0', 'The state was shown, the pause was ended, or there was none.'],
    ['1', 'You said no.'],
  ],
  firstArgument: ['end'],
}
