// @module-tag isolated
import { nextTicks } from 'holdfast/schedule'
import { afterEach, expect, it, vi } from 'vitest'
import { describeZoneData } from './warnings.ts'

afterEach(() => vi.restoreAllMocks())

it.each([
  ['Node.js', { versions: { tz: '2025c' } }, ' (2025c)'],
  ['Bun', { versions: { bun: '1.3.0' } }, ''],
  ['Deno, whose version is a constant', { versions: { deno: '2.9.10', tz: '2026b' } }, ''],
  ['a runtime with blank versions', { versions: { tz: '' } }, ''],
  ['a runtime without versions', {}, ''],
  ['a runtime without process', undefined, ''],
])('describes the zone data of %s', (_, process, version) => {
  vi.stubGlobal('process', process)
  try {
    expect(describeZoneData()).toBe(`this runtime's time zone data${version}`)
  } finally {
    vi.unstubAllGlobals()
  }
})

it('warns once if nextTicks starts after null, and still counts from 1970', () => {
  const emit = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  const timing = { everyMs: 1000 }
  for (const after of [undefined, new Date(0)]) nextTicks(timing, 1, after)
  expect(emit).not.toHaveBeenCalled()
  for (const _ of [1, 2]) expect(nextTicks(timing, 1, null as never)).toEqual([new Date(1000)])
  expect(emit.mock.calls.map(([text]) => text)).toEqual([
    expect.stringMatching(/nextTicks.* null.* 1970.*Pass a Date/),
  ])
})
