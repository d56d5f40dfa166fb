import {
  CONNECTION_OPTIONS,
  type CommandSpec,
  HELP_OPTION,
  jsonOption,
} from '../common/arguments/spec.ts'

export const DOCTOR: CommandSpec = {
  name: 'doctor',
  summary: 'Check the engine for configuration problems.',
  usage: ['doctor [options]'],
  description: [
    "Checks the engine's settings, version, permissions, clock and latency. Each finding " +
      'explains the risk and how to fix it.',
    'It acquires a temporary lock, which creates the SQLite file or PostgreSQL schema if that is ' +
      "missing. Run it as the application's user.",
  ],
  options: [
    { name: 'accept', value: 'code', isList: true, text: 'Make this finding a note. Repeatable.' },
    ...CONNECTION_OPTIONS,
    jsonOption('each finding'),
    HELP_OPTION,
  ],
  examples: [
    { text: 'Use the default engine.', line: 'holdfast doctor' },
    {
      text: 'Check Redis without exposing the password in the process list.',
      line: 'HOLDFAST_URL="rediss://app:$PASSWORD@redis.example:6379" holdfast doctor',
    },
  ],
  exitCodes: [
    ['0', 'No guarantee is at risk, even in a restart or failover, or you have accepted the risk.'],
    ['1', 'A guarantee is at risk, or a check that mutual exclusion depends on could not run.'],
  ],
}

export const BENCH: CommandSpec = {
  name: 'bench',
  summary: 'Measure lock latency and throughput.',
  usage: ['bench [options]'],
  description: [
    'Acquires and releases a temporary lock, first in one process and then with two ' +
      'competing. The results are a quick estimate, and are affected by other load on the ' +
      'machine.',
  ],
  options: [
    { name: 'seconds', value: 'n', text: 'Duration of each scenario: 1 to 60, 2 by default.' },
    ...CONNECTION_OPTIONS,
    jsonOption('the result'),
    HELP_OPTION,
  ],
  examples: [
    { text: 'Use the default engine.', line: 'holdfast bench' },
    {
      text: 'Measure Redis and print JSON.',
      line: 'holdfast bench --url redis://localhost:6379 --json',
    },
  ],
}
