import {
  CONNECTION_OPTIONS,
  type CommandSpec,
  HELP_OPTION,
  jsonOption,
  OVERDUE_GRACE_OPTION,
} from '../common/spec.ts'

export const JOBS: CommandSpec = {
  name: 'jobs',
  summary: 'List scheduled jobs and their last runs.',
  usage: ['jobs [prefix] [options]', 'jobs --forget <name> [options]'],
  description: [
    'Prints the latest run of each job of schedule(), oncePer() and holdfast run --once-per, with ' +
      'its tick, host, duration and outcome. Times are in UTC.',
  ],
  options: [
    { name: 'runs', text: 'Print the last 20 runs of each job, and its skipped ticks.' },
    OVERDUE_GRACE_OPTION,
    { name: 'forget', value: 'name', text: 'Delete the history of a job that was retired.' },
    ...CONNECTION_OPTIONS,
    jsonOption('each job'),
    HELP_OPTION,
  ],
  examples: [
    { text: 'Check whether the backup ran.', line: 'holdfast jobs backup --runs' },
    { text: 'Monitor all jobs by the exit code.', line: 'holdfast jobs --grace 10m --json' },
  ],
  exitCodes: [['1', 'A job has failed or is overdue, or no job has the given prefix or name.']],
}
