import { CONNECTION_OPTIONS, type CommandSpec, HELP_OPTION, jsonOption } from '../common/spec.ts'

export const DOCTOR: CommandSpec = {
  name: 'doctor',
  summary: 'Check whether the engine can keep its promises.',
  usage: ['doctor [options]'],
  description: [
    'Looks at the settings, version, permissions, clock and speed of the engine. Each finding ' +
      'says what it endangers and what to do.',
  ],
  options: [...CONNECTION_OPTIONS, jsonOption('each finding'), HELP_OPTION],
  examples: [
    { text: 'The file on this machine.', line: 'holdfast doctor' },
    {
      text: 'A Redis; the password stays out of the list of processes.',
      line: 'HOLDFAST_URL="rediss://app:$PASSWORD@redis.example:6379" holdfast doctor',
    },
  ],
  exitCodes: [
    ['0', 'Nothing endangers a promise.'],
    ['1', 'Something does.'],
  ],
}

export const BENCH: CommandSpec = {
  name: 'bench',
  summary: 'Measure this engine from this machine.',
  usage: ['bench [options]'],
  description: [
    'Takes and releases a lock of its own, first from one process, then handed over between ' +
      'two, and tells how long each takes and what it costs. Meant for a first impression: it ' +
      'takes some seconds, and other work on the machine shows.',
  ],
  options: [
    { name: 'seconds', value: 'n', text: 'How long each part lasts: 1 to 60, 2 by default.' },
    ...CONNECTION_OPTIONS,
    jsonOption('the result'),
    HELP_OPTION,
  ],
  examples: [
    { text: 'The file on this machine.', line: 'holdfast bench' },
    {
      text: 'A Redis, as JSON.',
      line: 'holdfast bench --url redis://localhost:6379 --json',
    },
  ],
}
