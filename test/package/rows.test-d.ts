import type { Holdfast } from 'holdfast'
import { nextTicks, type ScheduleRow, scheduleEach } from 'holdfast/schedule'
import { expectTypeOf, it } from 'vitest'

declare const holdfast: Holdfast

it('accepts the interval of a bigint or numeric column, and keeps its type', () => {
  scheduleEach(holdfast, 'a', { list: () => [{ id: 1, everyMs: 1000n }] }, ({ row }) => {
    expectTypeOf(row.everyMs).toEqualTypeOf<bigint>()
  })
  scheduleEach(holdfast, 'b', { list: () => [{ id: 1, everyMs: '1000' }] }, ({ row }) => {
    expectTypeOf(nextTicks(row)).toEqualTypeOf<Date[]>()
  })
})

it('gives a plain ScheduleRow a number', () => {
  expectTypeOf<ScheduleRow['everyMs']>().toEqualTypeOf<number | null | undefined>()
})

it('takes the result of an untyped list for plain rows', () => {
  scheduleEach(holdfast, 'c', { list: () => JSON.parse('[]') }, ({ row }) => {
    expectTypeOf(row).toEqualTypeOf<ScheduleRow>()
  })
})
