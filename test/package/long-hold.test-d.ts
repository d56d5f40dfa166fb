import type {
  Holdfast,
  LongHoldLimit,
  LongHoldProblem,
  Problem,
  StatusOptions,
  StatusReport,
} from 'holdfast'
import type * as opentelemetry from 'holdfast/opentelemetry'
import type * as slim from 'holdfast/slim'
import type * as ui from 'holdfast/ui'
import { expectTypeOf, it } from 'vitest'

declare const holdfast: Holdfast

it('keeps a switch over the problems of 0.10.0 exhaustive', async () => {
  for (const problem of (await holdfast.status({ longWaitMs: 1000 })).problems) {
    switch (problem.type) {
      case 'recovery':
      case 'deadlock':
      case 'long-wait':
      case 'job-failed':
      case 'job-interrupted':
      case 'job-overdue':
      case 'store-missing':
      case 'jobs-unreadable':
        expectTypeOf(problem).toExtend<Problem>()
        break
      default:
        expectTypeOf(problem).toBeNever()
    }
  }
})

it('keeps the signature of 0.10.0 for wrappers, mocks and untyped options', () => {
  type Released = Promise<StatusReport>
  expectTypeOf<StatusReport['problems']>().toEqualTypeOf<readonly Problem[]>()
  expectTypeOf<ReturnType<Holdfast['status']>>().toEqualTypeOf<Released>()
  expectTypeOf<Parameters<Holdfast['status']>[0]>().toEqualTypeOf<StatusOptions | undefined>()
  expectTypeOf<(options?: StatusOptions) => Released>().toExtend<Holdfast['status']>()
  expectTypeOf(holdfast.status({} as StatusOptions)).toEqualTypeOf<Released>()
  expectTypeOf(holdfast.status(JSON.parse('{}'))).toEqualTypeOf<Released>()
})

it('adds long holds to the report of a call that may have a limit', () => {
  type Report = Promise<StatusReport<Problem | LongHoldProblem>>
  const optional = undefined as number | undefined
  expectTypeOf(holdfast.status({ longHoldMs: 1000 })).toEqualTypeOf<Report>()
  expectTypeOf(holdfast.status({ longHoldMs: { 'a:': 1000 } })).toEqualTypeOf<Report>()
  expectTypeOf(holdfast.status({ longHoldMs: optional })).toEqualTypeOf<Report>()
  // @ts-expect-error Only the CLI takes units.
  void holdfast.status({ longHoldMs: '10m' })
})

it('exports the type of the limit from each entry point that takes it', () => {
  expectTypeOf<slim.LongHoldLimit>().toEqualTypeOf<LongHoldLimit>()
  expectTypeOf<ui.LongHoldLimit | undefined>().toEqualTypeOf<ui.UiOptions['longHoldMs']>()
  expectTypeOf<opentelemetry.LongHoldLimit | undefined>().toEqualTypeOf<
    opentelemetry.InstrumentOptions['longHoldMs']
  >()
})
