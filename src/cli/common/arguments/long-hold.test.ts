import { expect, it } from 'vitest'
import { STATUS } from '../../specs/locks.ts'
import { parseArguments } from './arguments.ts'
import { longHoldOption } from './long-hold.ts'

function parse(values: readonly string[]): Record<string, number> | undefined {
  const args = values.map((value) => `--long-hold=${value}`)
  return longHoldOption(parseArguments(STATUS, args))
}

it.each([
  [[], undefined],
  [['90'], { '': 90_000 }],
  [['1.5h'], { '': 5_400_000 }],
  [['off\r'], { '': Infinity }],
  [['10m,export:=2h, leader:=off'], { '': 600_000, 'export:': 7_200_000, 'leader:': Infinity }],
  [['10m,a=1s', 'user:=60'], { '': 600_000, a: 1000, 'user:': 60_000 }],
  [['60,a=5'], { '': 60_000, a: 5000 }],
  [['1s,2027:=5'], { '': 1000, '2027:': 5000 }],
  [['tenant=7:=1m'], { 'tenant=7:': 60_000 }],
  [['constructor=1m'], { constructor: 60_000 }],
])('reads %j', (values, limits) => {
  expect(parse(values)).toEqual(limits)
})

it.each([
  [['1,5h'], 'Write a fraction with a point'],
  [['export:=1,5h'], 'Write a fraction with a point'],
  [['export:*=10m'], '--long-hold takes a name prefix, not a pattern.'],
  [['1h,*:export=10m'], 'entry 2 of --long-hold takes a name prefix'],
  [['10m', '1h'], 'entry 2 of --long-hold is a second limit for all locks.'],
  [['a=1m,b=1m,a=off'], 'entry 3 of --long-hold is a second limit for the same prefix.'],
  [['tile:3,4=off'], 'A prefix cannot contain a comma.'],
  [['10m,export:2h'], 'entry 2 of --long-hold must be <time> or <prefix>=<time>'],
  [['10m,'], 'entry 2 of --long-hold must be'],
  [[''], '--long-hold must be'],
  [['0'], 'from 1ms to 24 days, or off'],
  [['25d'], 'from 1ms to 24 days, or off'],
])('rejects %j', (values, text) => {
  const error = { exitCode: 64, message: expect.stringContaining(text) }
  expect(() => parse(values)).toThrow(expect.objectContaining(error))
})

it.each([
  'redis://user:hunter2@host',
  'quorum:redis://:hunter2@a,redis://:hunter2@b',
  'Server=db;Password=hunter2',
  'postgres://user:hunter2*@host?connect_timeout=5',
  'hunter2=5s,hunter2=5s',
])('does not repeat the misplaced value %s', (value) => {
  const error = { exitCode: 64, message: expect.not.stringContaining('hunter2') }
  expect(() => parse([value])).toThrow(expect.objectContaining(error))
})
