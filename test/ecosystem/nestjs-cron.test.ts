// @module-tag ecosystem
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { type Provider, SetMetadata, type Type } from '@nestjs/common'
import { ModuleRef, NestFactory } from '@nestjs/core'
import { type connect, createHoldfast, type Holdfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import {
  HOLDFAST,
  HoldfastModule,
  type HoldfastModuleOptions,
  Locked,
  Scheduled,
} from 'holdfast/nestjs'
import { expect, it, onTestFinished, vi } from 'vitest'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { loadRelease } from '../support/package/release.ts'
import { NEWEST_RELEASE } from '../support/package/releases.ts'
import { until } from '../support/until.ts'

type Decorator = (target: object, key: string, descriptor: PropertyDescriptor) => void

const REFUSAL = /^\w+\.send has both @Cron and @Locked.*Replace @Cron with @Scheduled/
const HOLD = { timeoutMs: 0, minHoldMs: 1000 }

/** What `@Cron` of `@nestjs/schedule` stores. */
const Cron = (options?: object): Decorator =>
  SetMetadata('SCHEDULE_CRON_OPTIONS', { ...options, cronTime: '* * * * *' })

/** Replaces the method, and keeps none of its metadata. */
const Wrap: Decorator = (_target, _key, descriptor) => {
  const method = descriptor.value
  descriptor.value = function (this: unknown) {
    return method.call(this)
  }
}

/** Applies decorators, listed from the top, by hand, because Node cannot run their syntax. */
function mailer(...decorators: Decorator[]) {
  class Mailer {
    sent = 0
    async send(): Promise<void> {
      this.sent++
    }
  }
  const descriptor = { value: Reflect.get(Mailer.prototype, 'send') }
  for (const decorator of decorators.toReversed()) decorator(Mailer.prototype, 'send', descriptor)
  Object.defineProperty(Mailer.prototype, 'send', descriptor)
  return Mailer
}

const lockedCron = () => mailer(Cron(), Locked('digest'))

function mixIn({ prototype }: Type): Type {
  class Mixed {}
  Object.defineProperty(Mixed.prototype, 'send', { value: prototype.send })
  return Mixed
}

async function start(
  parts: { providers?: Provider[]; controllers?: Type[] },
  settings: HoldfastModuleOptions,
) {
  const imports = [{ module: class Feature {}, ...parts }, HoldfastModule.forRoot(settings)]
  const options = { logger: false, abortOnError: false } as const
  const app = await NestFactory.createApplicationContext({ module: class App {}, imports }, options)
  onTestFinished(() => app.close())
  return app
}

const newFile = (): string => join(temporaryFolder('holdfast-nestjs-'), 'locks.db')

it.each<[string, Parameters<typeof start>[0]]>([
  ['@Cron above @Locked', { providers: [lockedCron()] }],
  ['@Cron below @Locked', { providers: [mailer(Locked('digest'), Cron())] }],
  ['a wrapper between them', { providers: [mailer(Cron(), Wrap, Locked('digest'))] }],
  ['no minimum hold', { providers: [mailer(Cron(), Locked('digest', { timeoutMs: 0 }))] }],
  ['a wait before the hold', { providers: [mailer(Cron(), Locked('a'), Locked('b', HOLD))] }],
  ['a controller', { controllers: [lockedCron()] }],
  ['a subclass', { providers: [class Subclass extends lockedCron() {}] }],
  ['a mixin', { providers: [mixIn(lockedCron())] }],
  ['a value', { providers: [{ provide: 'mailer', useValue: new (lockedCron())() }] }],
])('refuses to start before it connects: %s', async (_, parts) => {
  const file = newFile()
  const starting = start(parts, { url: `sqlite:${file}` })
  await expect(starting).rejects.toThrow(TypeError)
  await expect(starting).rejects.toThrow(REFUSAL)
  expect(existsSync(file)).toBe(false)
})

it("refuses a factory's provider before any timer starts, and closes its Holdfast", async () => {
  const store = new MemoryStore()
  let holdfast: Holdfast | undefined
  const useFactory = (injected: Holdfast) => {
    holdfast = injected
    return new (lockedCron())()
  }
  // `@nestjs/schedule` starts its timers in this hook.
  const onApplicationBootstrap = vi.fn()
  const providers = [
    { provide: 'mailer', inject: [HOLDFAST], useFactory },
    { provide: 'timers', useValue: { onApplicationBootstrap } },
    mailer(Scheduled('report', { everyMs: 50 })),
  ]
  await expect(start({ providers }, { engine: memory({ store }) })).rejects.toThrow(REFUSAL)
  expect(onApplicationBootstrap).not.toHaveBeenCalled()
  await expect(holdfast?.inspect('digest')).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  await using observer = createHoldfast({ engine: memory({ store }) })
  expect(await observer.status()).toMatchObject({ locks: [] })
  expect(await observer.engine.records?.list('job', { prefix: '', limit: 10 })).toMatchObject({
    names: [],
  })
})

it('refuses a call if the start-up could not see the provider', async () => {
  const app = await start({ providers: [] }, { engine: memory() })
  const modules = app.get(ModuleRef)
  const unlisted = await modules.create(lockedCron())
  await expect(unlisted.send()).rejects.toThrow(REFUSAL)
  expect(unlisted.sent).toBe(0)
})

it.each<[string, ReturnType<typeof mailer>]>([
  ['a minimum hold', mailer(Cron(), Locked('digest', HOLD))],
  ['a minimum hold before a wait', mailer(Cron(), Locked('a', HOLD), Locked('b'))],
  ['a disabled @Cron', mailer(Cron({ disabled: true }), Locked('digest'))],
  [
    'an override',
    class Override extends lockedCron() {
      override async send(): Promise<void> {
        await super.send()
      }
    },
  ],
])('starts and runs the method with %s', async (_, Mailer) => {
  const app = await start({ providers: [Mailer] }, { engine: memory() })
  await app.get(Mailer).send()
  expect(app.get(Mailer).sent).toBe(1)
})

it('calls no getter of a provider, and accepts any value', async () => {
  const read = vi.fn()
  class Lazy {
    get client(): unknown {
      return read()
    }
  }
  const values = [null, 'text', Object.create(null), () => {}]
  const providers = values.map((useValue, index) => ({ provide: `value ${index}`, useValue }))
  await start({ providers: [Lazy, ...providers] }, { engine: memory() })
  expect(read).not.toHaveBeenCalled()
})

it(`lets @Scheduled wait for a tick that ${NEWEST_RELEASE} runs under the same @Locked`, {
  tags: ['releases'],
}, async () => {
  const url = `sqlite:${newFile()}`
  const released = await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
  await using old = await released.connect(url)
  const Mailer = mailer(Scheduled('send digest', { everyMs: 50 }), Locked('digest'))
  // What the `@Locked` of that version does.
  const current = await old.mutex('digest').run(async () => {
    const app = await start({ providers: [Mailer] }, { url })
    await until(async () => (await old.inspect('digest'))?.waiters.length, { what: 'a waiter' })
    expect(app.get(Mailer).sent).toBe(0)
    return app.get(Mailer)
  })
  await until(() => current.sent > 0, { what: 'the tick' })
})
