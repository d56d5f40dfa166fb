import {
  CONNECTION_OPTIONS,
  type CommandSpec,
  HELP_OPTION,
  type OptionSpec,
} from '../common/spec.ts'

const LEASE_OPTIONS: readonly OptionSpec[] = [
  {
    name: 'ttl',
    value: 'time',
    text:
      'Life of the lease, renewed while the command runs: from 1 second, 30 by default. ' +
      'A holder whose machine died keeps the lock for this long.',
  },
  {
    name: 'grace',
    value: 'time',
    text:
      'Between SIGTERM and SIGKILL when the command has to be stopped: at most half of ' +
      '--ttl plus --lock-delay; 5 seconds or a quarter of --ttl by default.',
  },
  {
    name: 'lock-delay',
    value: 'time',
    text: 'Keep others out for this long after a holder vanished without releasing.',
  },
]

const COMMAND_OPTIONS: readonly OptionSpec[] = [
  { name: 'command', short: 'c', value: 'line', text: 'Run a line of shell (/bin/sh) instead.' },
  { name: 'verbose', short: 'v', text: 'Tell on stderr when it waits, starts and ends.' },
  {
    name: 'quiet',
    short: 'q',
    text: 'Tell errors only: not that the lock is taken, and no warning but with --json.',
  },
  ...CONNECTION_OPTIONS,
  { name: 'json', text: 'Tell what it tells on stderr as JSON, one object per line.' },
  HELP_OPTION,
]

export const RUN: CommandSpec = {
  name: 'run',
  summary: 'Run a command while holding a lock.',
  usage: ['run <name> [options] -- <command> [args]', "run <name> [options] -c '<shell line>'"],
  description: [
    'Waits in line for the lock, runs the command, releases the lock, and exits as the command ' +
      'did. Standard input, output and error are the command\u2019s own, as are other ' +
      'descriptors on Linux; signals are forwarded to it.',
    'The lease is renewed while the command runs. When it cannot be, a line on stderr says so, ' +
      'and the command and all processes it started are stopped before the lock can be ' +
      'anybody else\u2019s: SIGTERM, --grace, SIGKILL. A guardian process does the same when ' +
      'holdfast itself is killed or stopped.',
    'The command finds HOLDFAST_LOCK, HOLDFAST_HOLDER, HOLDFAST_FENCE and HOLDFAST_ENGINE in ' +
      'its environment.',
  ],
  options: [
    { name: 'nonblock', short: 'n', text: 'Do not wait: exit with 1 when the lock is taken.' },
    {
      name: 'wait',
      short: 'w',
      value: 'time',
      text: 'Wait at most this long, then exit with 75. Without it, as long as it takes.',
    },
    {
      name: 'conflict-exit-code',
      short: 'E',
      value: 'n',
      text: 'Exit with this code, 0 to 255, when --nonblock or --wait gave up.',
    },
    { name: 'shared', short: 's', text: 'Take the lock for reading: many may at a time.' },
    {
      name: 'exclusive',
      short: 'x',
      text: 'Take the lock for writing, against --shared. Without either: a plain mutex.',
    },
    { name: 'capacity', value: 'n', text: 'Make it a semaphore of n permits: n at a time.' },
    { name: 'permits', value: 'n', text: 'How many of them to take: 1 by default.' },
    ...LEASE_OPTIONS,
    {
      name: 'once-per',
      value: 'time',
      text:
        'For a job that many machines start once in this time, each by its own cron: one of them ' +
        'runs it, the others leave in silence with 0 (-E changes it). It takes the lock without ' +
        'waiting and keeps it for half of the time at least, so that clocks may differ. Use 24d ' +
        'for a monthly job. holdfast jobs lists the runs. During a recovery pause it waits, ' +
        'and then one machine runs the job.',
    },
    {
      name: 'retry-failed',
      text:
        'With --once-per: run the command if the run of this period failed or was killed. If that ' +
        'run seems to be in progress, first wait until its lease is renewed or ends.',
    },
    {
      name: 'min-hold',
      value: 'time',
      text: 'Keep the lock for at least this long, also after the command ended.',
    },
    {
      name: 'label',
      value: 'text',
      text: 'What others see of this holder; the name of the command by default.',
    },
    ...COMMAND_OPTIONS,
  ],
  notes: [
    'For scripts that use flock: -e is -x, --nb and --nonblocking are -n, --timeout is --wait, and ' +
      '-o changes nothing, since no command gets a descriptor of the lock.',
  ],
  aliases: {
    e: 'exclusive',
    nb: 'nonblock',
    nonblocking: 'nonblock',
    timeout: 'wait',
  },
  unsupported: {
    // The child never inherits a lock descriptor, so there is nothing to close.
    o: '',
    close: '',
    F: 'holdfast cannot give way to its command, because it renews the lease. Leave it out.',
    'no-fork':
      'holdfast cannot give way to its command, because it renews the lease. Leave it out.',
    u: 'the lock is released when the command ends. For one of somebody else: holdfast release.',
    unlock:
      'the lock is released when the command ends. For one of somebody else: holdfast release.',
  },
  examples: [
    {
      text: 'A nightly report on whichever machine comes first; the others leave at once.',
      line: 'holdfast run --once-per 1d report:daily -- ./report.sh',
    },
    {
      text: 'One deployment at a time, waiting for ten minutes at most.',
      line: 'holdfast run -w 10m "deploy production" -- make deploy',
    },
    {
      text: 'Four encoders at a time over all machines.',
      line: "holdfast run --capacity 4 encode -c 'ffmpeg -i in.mkv out.mp4 && rm in.mkv'",
    },
  ],
  exitCodes: [['1', 'The lock is taken and --nonblock was given (-E changes it).']],
  firstArgument: 'lock',
  takesCommand: true,
}

export const ELECT: CommandSpec = {
  name: 'elect',
  summary: 'Run a command while being the leader.',
  usage: ['elect <name> [options] -- <command> [args]', "elect <name> [options] -c '<shell line>'"],
  description: [
    'Campaigns in the election, and runs the command once it leads. When the command ends, it ' +
      'resigns and exits as the command did. When leadership is lost, the command is stopped as ' +
      'with holdfast run; --again then campaigns anew.',
  ],
  options: [
    { name: 'note', value: 'text', text: 'What others learn of this leader, such as its address.' },
    { name: 'again', short: 'a', text: 'Campaign again after leadership was lost.' },
    {
      name: 'wait',
      short: 'w',
      value: 'time',
      text: 'Campaign at most this long, then exit with 75. Without it, as long as it takes.',
    },
    ...LEASE_OPTIONS,
    ...COMMAND_OPTIONS,
  ],
  examples: [
    {
      text: 'One scheduler at a time; the others stand by.',
      line: 'holdfast elect scheduler --note "$(hostname):8080" -- node scheduler.js',
    },
    {
      text: 'Stand for election for ever.',
      line: 'holdfast elect --again primary -- ./serve --as-primary',
    },
  ],
  firstArgument: 'lock',
  takesCommand: true,
}
