// @module-tag ecosystem
import { setImmediate } from 'node:timers/promises'
import {
  type INestApplicationContext,
  Injectable,
  Logger,
  type Provider,
  Scope,
  type Type,
} from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { createHoldfast, type Holdfast } from 'holdfast'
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
import { connectable, defer, of } from 'rxjs'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { sleep } from '../../src/core/contract/clock.ts'
import { until } from '../support/until.ts'

type Options = Parameters<typeof Scheduled>[1]

type Decorator = (target: object, key: string, descriptor: PropertyDescriptor) => void

/** Applies decorators, listed from the top, by hand, because Node cannot run their syntax. */
function decorate({ prototype }: Type, key: string, ...decorators: Decorator[]): void {
  const descriptor = { value: Reflect.get(prototype, key) }
  for (const decorator of decorators.toReversed()) decorator(prototype, key, descriptor)
  Object.defineProperty(prototype, key, descriptor)
}

function service(options: Options, work: (context: JobRunContext) => unknown) {
  class Reports {
    readonly work = work
    async build(context: JobRunContext): Promise<unknown> {
      return await this.work(context)
    }
  }
  decorate(Reports, 'build', Locked('database'), Scheduled('report', options))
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

it('gives a job with immediately one run, across replicas and deployments', async () => {
  const clock = new SimulatedClock()
  const store = new MemoryStore({ clock, nowMicros: () => clock.now() * 1000 })
  const job = vi.fn()
  const providers = [service({ everyMs: 600_000, immediately: true }, job)]
  for (const _ of ['first', 'second']) {
    const apps = await Promise.all(
      [1, 2, 3].map(() => start({ providers }, { engine: memory({ clock, store }), clock })),
    )
    await clock.advance(1000)
    expect(job).toHaveBeenCalledOnce()
    await Promise.all([...apps.map((app) => app.close()), clock.advance(1000)])
  }
})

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

it('logs a failure without its secrets', async () => {
  using log = vi.spyOn(Logger.prototype, 'error')
  const cmd = 'mysqldump shop S3cret'
  const error = Object.assign(new Error(`Command failed: ${cmd}`), { cmd })
  const app = await start({ providers: [service({ everyMs: 20 }, () => Promise.reject(error))] })
  await until(() => log.mock.calls.length > 0, { what: 'a failure' })
  await app.close()
  expect(log).toHaveBeenCalledWith(expect.stringContaining('Command failed: mysqldump …'))
  expect(JSON.stringify(log.mock.calls)).not.toContain('S3cret')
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
  const mistyped = service({ cron: '0 6 * * *', tz: 'Europe/Berlin' } as never, () => {})
  await expect(start({ providers: [mistyped] })).rejects.toThrow('Did you mean timezone')
  const decorator = Scheduled('report', { everyMs: 1000 })
  expect(() => decorator({}, 'field', undefined as never)).toThrow('instance method')
})

const MINUTE = 60_000

const everyMinute = (name: string): Decorator => Scheduled(name, { everyMs: MINUTE })

/** An engine on a simulated clock. */
function simulated() {
  const clock = new SimulatedClock()
  const store = new MemoryStore({ clock, nowMicros: () => clock.now() * 1000 })
  return { clock, settings: { engine: memory({ clock, store }), clock } }
}

/** Starts an application on a simulated clock, and closes it after the test. */
async function simulate(...providers: Provider[]) {
  const { clock, settings } = simulated()
  using warn = vi.spyOn(process, 'emitWarning')
  const app: INestApplicationContext = await start({ providers }, settings)
  const holdfast = app.get<Holdfast>(HOLDFAST)
  const warned = vi.spyOn(holdfast.runtime, 'emitWarning')
  const atStart = warn.mock.calls.map(String)
  onTestFinished(async () => void (await Promise.all([app.close(), clock.advance(MINUTE)])))
  return {
    app,
    clock,
    holdfast,
    warnings: () => [...atStart, ...warned.mock.calls.map(([{ code }]) => code)],
    /** The outcomes of each job's runs. */
    history: async (): Promise<Record<string, unknown>> => {
      const jobs = await holdfast.jobs()
      return Object.fromEntries(
        jobs.map(({ name, runs }) => [name, runs.map((run) => run.outcome)]),
      )
    },
  }
}

describe('inheritance', () => {
  /** A base class with the job `base`, which logs the class and job of each run. */
  function baseClass() {
    const runs: string[] = []
    class Importer {
      sync({ lease }: JobRunContext): void {
        runs.push(`${this.constructor.name} ${lease.name}`)
      }
    }
    decorate(Importer, 'sync', everyMinute('base'))
    return { Importer, runs }
  }

  it.each([[['base']], [['own']], [['own', 'second']]])(
    'replaces the inherited job by the jobs %j of an override',
    async (names) => {
      const { Importer, runs } = baseClass()
      class Orders extends Importer {}
      decorate(Orders, 'sync', ...names.map(everyMinute))
      class PaidOrders extends Orders {}
      const { clock, history, warnings } = await simulate(PaidOrders)
      await clock.advance(1.5 * MINUTE)
      expect(runs.sort()).toEqual(names.map((name) => `PaidOrders ${name}`))
      expect([Object.keys(await history()), warnings()]).toEqual([names, []])
    },
  )

  it('runs the inherited job with an override that has none', async () => {
    const { Importer, runs } = baseClass()
    class Orders extends Importer {
      override sync(): void {
        runs.push('override')
      }
      archive(): void {
        runs.push('archive')
      }
    }
    decorate(Orders, 'archive', everyMinute('archive'))
    const { clock } = await simulate(Orders)
    await clock.advance(1.5 * MINUTE)
    expect(runs.sort()).toEqual(['archive', 'override'])
  })

  it('keeps the job of a base class that is a provider too', async () => {
    const { Importer, runs } = baseClass()
    class Orders extends Importer {}
    decorate(Orders, 'sync', everyMinute('orders'))
    const { clock } = await simulate(Importer, Orders)
    await clock.advance(1.5 * MINUTE)
    expect(runs.sort()).toEqual(['Importer base', 'Orders orders'])
  })

  it.each(['subclasses', 'classes', 'methods'])(
    'fails to start if two %s have one job name, and stores no job',
    async (kind) => {
      const { Importer, runs } = baseClass()
      class Orders extends Importer {
        archive(): void {}
      }
      class Customers extends Importer {}
      class Mailer {
        sync(): void {}
      }
      decorate(Mailer, 'sync', everyMinute('base'))
      if (kind === 'methods') decorate(Orders, 'archive', everyMinute('base'))
      const [others, message] = {
        subclasses: [[Customers], /Orders.sync and Customers.sync .*"base".* from the base class/],
        classes: [[Mailer], /Orders.sync and Mailer.sync .*"base".* its own name/],
        methods: [[], /Orders.sync and Orders.archive .*"base".* its own name/],
      }[kind] as [Type[], RegExp]
      const { clock, settings } = simulated()
      const unrelated = service({ everyMs: MINUTE }, () => runs.push('unrelated'))
      const starting = start({ providers: [unrelated, Orders, ...others] }, settings)
      await expect(starting).rejects.toThrow(message)
      await clock.advance(1.5 * MINUTE)
      await using observer = createHoldfast(settings)
      expect([runs, await observer.jobs()]).toEqual([[], []])
    },
  )

  it('only warns about two instances of one class, and runs each tick once', async () => {
    const { Importer, runs } = baseClass()
    const { clock, warnings } = await simulate(Importer, { provide: 'copy', useClass: Importer })
    await clock.advance(2.5 * MINUTE)
    expect(runs).toEqual(['Importer base', 'Importer base'])
    expect(warnings()).toEqual([expect.stringContaining('twice for the job "base"')])
  })
})

describe("@Locked with the job's name", () => {
  type Call = () => Promise<unknown>

  /** A decorator like `@Transactional`, which passes no arguments on. */
  function around(wrap: (call: Call) => unknown): Decorator {
    return (_target, _key, descriptor) => {
      const method = descriptor.value
      descriptor.value = function (this: object) {
        return wrap(() => method.call(this))
      }
    }
  }

  /** Each call of `send` takes 10 s, and logs when it starts and ends. */
  async function invoices(decorators: Decorator[], onStart = (_send: Call): unknown => undefined) {
    const log: string[] = []
    const mark = (event: string) => log.push(`${event} ${Math.floor(started.clock.now() / 1000)}`)
    class Invoices {
      async send(): Promise<void> {
        mark('start')
        onStart(() => this.send())
        await sleep(started.clock, 10_000)
        mark('end')
      }
    }
    decorate(Invoices, 'send', ...decorators)
    const started = await simulate({ provide: Invoices, useFactory: () => new Invoices() })
    return { ...started, log, send: () => started.app.get(Invoices).send() }
  }

  const job = everyMinute('invoices')
  const locked: Decorator = Locked('invoices')

  it.each<[string, (other: Decorator) => Decorator[]]>([
    ['above', (other) => [job, other, locked]],
    ['below', (other) => [job, locked, other]],
    ['outermost', (other) => [other, Locked(() => 'invoices'), job]],
  ])('runs each tick, inside a decorator that is %s', async (_, order) => {
    const wrap = vi.fn((call: Call) => Promise.resolve().then(call))
    const { clock, log, history, warnings } = await invoices(order(around(wrap)))
    await clock.advance(2.5 * MINUTE)
    expect(log).toEqual(['start 60', 'end 70', 'start 120', 'end 130'])
    expect(wrap).toHaveBeenCalledTimes(2)
    expect([await history(), warnings()]).toEqual([{ invoices: ['succeeded', 'succeeded'] }, []])
  })

  it('makes a direct call wait for a tick, even before the tick reaches @Locked', async () => {
    const delays = [5000]
    const delayed = around((call) => sleep(clock, delays.pop() ?? 0).then(call))
    const { clock, log, send } = await invoices([job, delayed, locked])
    await clock.advance(MINUTE + 1000)
    await Promise.all([send(), clock.advance(MINUTE / 2)])
    expect(log).toEqual(['start 65', 'end 75', 'start 75', 'end 85'])
  })

  it('makes a tick wait for a direct call', async () => {
    const { clock, log, send } = await invoices([job, locked])
    await clock.advance(MINUTE - 5000)
    await Promise.all([send(), clock.advance(MINUTE / 2)])
    expect(log).toEqual(['start 55', 'end 65', 'start 65', 'end 75'])
  })

  it('makes a call that the tick starts wait for the tick', async () => {
    const onStart = vi.fn().mockImplementationOnce((send: Call) => void send())
    const { clock, log } = await invoices([job, locked], onStart)
    await clock.advance(1.5 * MINUTE)
    expect(log).toEqual(['start 60', 'end 70', 'start 70', 'end 80'])
  })

  it('lets an outer decorator retry', async () => {
    const onStart = vi.fn().mockImplementationOnce(() => {
      throw new Error('deadlock detected')
    })
    const retry = around((call) => call().catch(call))
    const { clock, log, history } = await invoices([job, retry, locked], onStart)
    await clock.advance(1.5 * MINUTE)
    expect(log).toEqual(['start 60', 'start 60', 'end 70'])
    expect(await history()).toEqual({ invoices: ['succeeded'] })
  })

  it('keeps the lock if an outer decorator stops waiting', async () => {
    const timeout = around((call) => Promise.race([call(), sleep(clock, 1000)]))
    const { clock, log, send } = await invoices([job, timeout, locked])
    await clock.advance(MINUTE + 5000)
    await Promise.all([send(), clock.advance(MINUTE / 2)])
    expect(log).toEqual(['start 60', 'end 70', 'start 70', 'end 80'])
  })

  it('runs through an override, and does not lend the lease to another method', async () => {
    const log: string[] = []
    class Invoices {
      async send(): Promise<void> {
        log.push('send')
      }
      async audit(): Promise<void> {
        log.push('audit')
      }
    }
    decorate(Invoices, 'send', job, locked)
    decorate(Invoices, 'audit', locked)
    class AuditedInvoices extends Invoices {
      override async send(): Promise<void> {
        void this.audit()
        await sleep(clock, 1000)
        await super.send()
      }
    }
    const { clock } = await simulate(AuditedInvoices)
    await clock.advance(1.5 * MINUTE)
    expect(log).toEqual(['send', 'audit'])
  })
})

describe.each<[string, Decorator[]]>([
  ['no @Locked', []],
  ["@Locked with the job's name", [Locked('billing')]],
  ['@Locked with another name', [Locked('database')]],
])('a job with %s', (_, locks) => {
  async function bill(result: () => unknown) {
    const [charge, onError] = [vi.fn(result), vi.fn()]
    class Billing {
      async charge(): Promise<unknown> {
        return charge()
      }
    }
    const options = { everyMs: MINUTE, retries: 2, retryDelayMs: 1000, onError }
    decorate(Billing, 'charge', Scheduled('billing', options), ...locks)
    const { clock, history, warnings } = await simulate(Billing)
    await clock.advance(1.5 * MINUTE)
    expect([charge.mock.calls.length, warnings()]).toEqual([1, []])
    return [await history(), onError.mock.calls.map(([error]) => error.message)]
  }

  it('fails without retries if it returns an Observable', async () => {
    expect(await bill(() => of('charged'))).toEqual([
      { billing: ['failed'] },
      [expect.stringMatching(/returned an Observable.*lastValueFrom/)],
    ])
  })

  it('succeeds if that is connected, like the result of ClientProxy.emit', async () => {
    const sending = connectable(defer(async () => 'sent'))
    sending.connect()
    expect(await bill(() => sending)).toEqual([{ billing: ['succeeded'] }, []])
  })
})

it.each([
  ['no @Locked', []],
  ["@Locked with the job's name", [Locked('billing')]],
  ['@Locked with another name', [Locked('database')]],
])(
  'fails a job with %s that returns the refusal of its own lock, without retries',
  async (_, locks) => {
    class Billing {
      async charge(): Promise<unknown> {
        return await holdfast.mutex('billing').tryRun(() => {})
      }
    }
    const options = { everyMs: MINUTE, retries: 2, retryDelayMs: 1000, onError() {} }
    decorate(Billing, 'charge', Scheduled('billing', options), ...locks)
    const { clock, history, holdfast } = await simulate(Billing)
    await clock.advance(1.5 * MINUTE)
    expect(await history()).toEqual({ billing: ['failed'] })
  },
)
