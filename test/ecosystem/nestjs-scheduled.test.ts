// @module-tag ecosystem
import { setImmediate } from 'node:timers/promises'
import { Injectable, Logger, type Provider, Scope, type Type } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import type { Holdfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import {
  HOLDFAST,
  HoldfastModule,
  type HoldfastModuleOptions,
  Locked,
  Scheduled,
} from 'holdfast/nestjs'
import { type JobRunContext, NonRetryableError } from 'holdfast/schedule'
import { SimulatedClock } from 'holdfast/testing'
import { expect, it, vi } from 'vitest'
import { until } from '../support/until.ts'

type Options = Parameters<typeof Scheduled>[1]

/** Decorators are applied by hand, because Node cannot run their syntax. */
function service(options: Options, work: (context: JobRunContext) => unknown) {
  class Reports {
    readonly work = work
    async build(context: JobRunContext): Promise<unknown> {
      return await this.work(context)
    }
  }
  const method = { value: Reflect.get(Reports.prototype, 'build') }
  Scheduled('report', options)(Reports.prototype, 'build', method)
  Locked('database')(Reports.prototype, 'build', method)
  Object.defineProperty(Reports.prototype, 'build', method)
  return Reports
}

function start(
  parts: { providers?: Provider[]; controllers?: Type[] },
  settings?: HoldfastModuleOptions,
) {
  const feature = { module: class Feature {}, ...parts }
  const imports = [feature, HoldfastModule.forRoot({ engine: memory(), ...settings })]
  const options = { logger: false, abortOnError: false } as const
  return NestFactory.createApplicationContext({ module: class App {}, imports }, options)
}

it('runs each tick on one of three replicas, and stops with them', async () => {
  const ticks: number[] = []
  const Reports = service({ everyMs: 50 }, ({ tick }) => ticks.push(tick.getTime()))
  const store = new MemoryStore()
  const apps = await Promise.all(
    [1, 2, 3].map(() => start({ providers: [Reports] }, { engine: memory({ store }) })),
  )
  await until(() => ticks.length >= 5, { what: 'five ticks' })
  await Promise.all(apps.map((app) => app.close()))
  expect(ticks).toEqual([...new Set(ticks)])
})

it.each([
  [undefined, [600_000]],
  [false, []],
])(
  'passes catchUp: %s on, which decides the tick of a short restart',
  async (catchUp, expected) => {
    const ticks: number[] = []
    const Reports = service({ everyMs: 600_000, catchUp }, ({ tick }) => ticks.push(tick.getTime()))
    const clock = new SimulatedClock()
    const store = new MemoryStore({ clock, nowMicros: () => clock.now() * 1000 })
    for (const _ of ['before', 'after']) {
      const app = await start({ providers: [Reports] }, { engine: memory({ clock, store }), clock })
      await clock.advance(1000)
      await Promise.all([app.close(), clock.advance(1000)])
      await clock.advance(600_000)
    }
    expect(ticks).toEqual(expected)
  },
)

it('backs off until the method throws NonRetryableError', async () => {
  const clock = new SimulatedClock()
  const store = new MemoryStore({ clock, nowMicros: () => clock.now() * 1000 })
  const minutes: number[] = []
  const backoff = { retries: 9, retryDelayMs: 60_000, maxRetryDelayMs: 600_000 }
  const Reports = service({ everyMs: 3_600_000, ...backoff, onError() {} }, ({ attempt }) => {
    minutes.push(Math.floor(clock.now() / 60_000))
    throw attempt < 4 ? new Error('503') : new NonRetryableError('401')
  })
  const app = await start({ providers: [Reports] }, { engine: memory({ clock, store }), clock })
  await clock.advance(7_000_000)
  await Promise.all([app.close(), clock.advance(1000)])
  expect(minutes).toEqual([60, 61, 63, 67])
})

it.each(['a subclass', 'an alias', 'a controller'])(
  'schedules %s once, and applies an outer decorator',
  async (kind) => {
    using warn = vi.spyOn(process, 'emitWarning')
    let isLocked: boolean | undefined
    const Reports = service({ manual: true }, async () => {
      isLocked = (await holdfast.inspect('database')) !== null
    })
    const app = await start(
      {
        'a subclass': { providers: [class extends Reports {}] },
        'an alias': { providers: [Reports, { provide: 'alias', useExisting: Reports }] },
      }[kind] ?? { controllers: [Reports] },
    )
    const holdfast = app.get<Holdfast>(HOLDFAST)
    expect(await holdfast.runJob('report')).toMatchObject({ status: 'started' })
    await app.close()
    expect([isLocked, warn.mock.calls]).toEqual([true, []])
  },
)

it('starts jobs after the onApplicationBootstrap of every module', async () => {
  const holdfastModule = HoldfastModule.forRoot({ engine: memory() })
  const known: number[] = []
  const hook: Provider = {
    provide: 'hook',
    inject: [HOLDFAST],
    useFactory: (holdfast: Holdfast) => ({
      async onApplicationBootstrap() {
        // A job on the memory engine registers itself without waiting for a timer.
        await setImmediate()
        known.push((await holdfast.jobs()).length)
      },
    }),
  }
  const Reports = service({ everyMs: 20, catchUp: true }, () => known.push(-1))
  const feature = { module: class Feature {}, providers: [Reports, hook] }
  const root = { module: class App {}, imports: [holdfastModule, feature], providers: [hook] }
  const app = await NestFactory.createApplicationContext(root, { logger: false })
  await until(() => known.includes(-1), { what: 'a run' })
  await app.close()
  expect(known.slice(0, 3)).toEqual([0, 0, -1])
})

it('starts no job with runScheduled: false', async () => {
  const providers = [service({ everyMs: 20 }, () => {})]
  const app = await start({ providers }, { runScheduled: false })
  await setImmediate()
  expect(await app.get<Holdfast>(HOLDFAST).jobs()).toEqual([])
  await app.close()
  const invalid = start({ providers }, { runScheduled: 'false' as never })
  await expect(invalid).rejects.toThrow('runScheduled must be')
})

it('logs a failure with the logger of NestJS', async () => {
  using log = vi.spyOn(Logger.prototype, 'error')
  const error = new Error('no disk')
  const app = await start({ providers: [service({ everyMs: 20 }, () => Promise.reject(error))] })
  await until(() => log.mock.calls.length > 0, { what: 'a failure' })
  await app.close()
  expect(log).toHaveBeenCalledWith(error)
})

it.each([
  ['reports a failure to the error listener', undefined, 1],
  ['leaves a failure to onError', () => {}, 0],
])('%s', async (_, onError, count) => {
  using log = vi.spyOn(Logger.prototype, 'error')
  const error = new Error('no disk')
  const providers = [service({ manual: true, onError }, () => Promise.reject(error))]
  const app = await start({ providers })
  const holdfast = app.get<Holdfast>(HOLDFAST)
  const listener = vi.fn()
  holdfast.on('error', listener)
  expect(await holdfast.runJob('report')).toMatchObject({ status: 'started' })
  await app.close()
  expect(listener.mock.calls).toEqual(Array(count).fill([{ name: 'report', error }]))
  expect(log).toHaveBeenCalledTimes(count)
})

it.each([
  ['the decorator', { abortOnRelease: true }, {}],
  ['the module', {}, { abortOnRelease: true }],
])('takes abortOnRelease from %s', async (_, options, settings) => {
  const signals: AbortSignal[] = []
  const providers = [service({ manual: true, ...options }, ({ signal }) => signals.push(signal))]
  const app = await start({ providers }, settings)
  await app.get<Holdfast>(HOLDFAST).runJob('report')
  await app.close()
  expect(signals.map(({ reason }) => reason)).toMatchObject([{ reason: 'released' }])
})

it('fails at startup instead of leaving a job unscheduled', async () => {
  for (const scope of [Scope.REQUEST, Scope.TRANSIENT]) {
    const Reports = service({ everyMs: 1000 }, () => {})
    Injectable({ scope })(Reports)
    await expect(start({ providers: [Reports] })).rejects.toThrow('Move @Scheduled to a singleton')
  }
  const invalid = service({ cron: 'often' }, () => {})
  await expect(start({ providers: [invalid] })).rejects.toThrow('cron must be')
  const decorate = Scheduled('report', { everyMs: 1000 })
  expect(() => decorate({}, 'field', undefined as never)).toThrow('instance method')
})
