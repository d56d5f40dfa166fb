import { describe, expect, it } from 'vitest'
import { RUN } from '../../specs/run.ts'
import { parseArguments, readDurationMs, readPositionals } from './arguments.ts'

describe('parse', () => {
  it('leaves everything after -- as it is', () => {
    expect(parseArguments(RUN, ['-n', 'x', '--', 'sh', '-n', '--', '--help'])).toMatchObject({
      options: { nonblock: true },
      positionals: ['x'],
      rest: ['sh', '-n', '--', '--help'],
    })
    expect(parseArguments(RUN, ['x', '-c', 'true']).rest).toBeUndefined()
  })

  it('names the invalid argument in one sentence', () => {
    const wrong = (...args: string[]) => expect(() => parseArguments(RUN, args))
    wrong('x', '--loud').toThrow(/^Unknown option '--loud'\. See holdfast run --help\.$/)
    wrong('x', '--ttl').toThrow(/--ttl.*argument missing\. See holdfast run --help\.$/)
    wrong('x', '-n=3').toThrow(/See holdfast run --help\.$/)
  })

  it('limits the number of positional arguments', () => {
    const args = parseArguments(RUN, ['a', '--', 'b'])
    expect(readPositionals(RUN, args, 2)).toEqual(['a', 'b'])
    expect(() => readPositionals(RUN, args, 1)).toThrow(
      'unexpected argument. Quote a lock name that contains spaces.',
    )
  })
})

describe('readMs', () => {
  it.each([
    ['30', 30_000],
    ['0.5', 500],
    ['0', 0],
    ['250ms', 250],
    ['2 s', 2000],
    ['1.5m', 90_000],
    ['1min', 60_000],
    ['2h', 7_200_000],
    ['1d', 86_400_000],
    ['1h30m', 5_400_000],
    ['.007', 7],
    ['1.', 1000],
    ['0.0001', 1],
  ])('reads %s', (text, ms) => {
    expect(readDurationMs('--wait', text, 0)).toBe(ms)
  })

  it.each([
    '',
    '-1',
    '1e3',
    'soon',
    '5 weeks',
    '.',
    '1h30',
    '0x10',
    '1,5',
    'constructor',
    '30d',
    'NaN',
  ])('refuses %j', (text) => {
    expect(() => readDurationMs('--wait', text, 0)).toThrow(
      /^--wait must be a duration from 0 to 24\.8 days/,
    )
  })

  it.each([
    ['--grace', 0, 500, '500ms'],
    ['--grace', 0, 15_000, '500ms, 2s'],
    ['--ttl', 1000, 86_400_000, '2s, 5m, 1h30m'],
  ])('suggests only valid values for %s from %i to %i ms', (flag, min, max, examples) => {
    expect(() => readDurationMs(flag, 'soon', min, max)).toThrow(`(for example ${examples})`)
  })
})
