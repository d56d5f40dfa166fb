// @module-tag ecosystem
import { type DynamicModule, Get, SetMetadata, UseGuards } from '@nestjs/common'
import { NestFactory, Reflector } from '@nestjs/core'
import type { Holdfast } from 'holdfast'
import { memory } from 'holdfast/memory'
import { HOLDFAST, HoldfastModule, Locked } from 'holdfast/nestjs'
import { expect, it } from 'vitest'

class Jobs {
  async run(_id: number, work: () => unknown): Promise<unknown> {
    return await work()
  }
}
class MoreJobs extends Jobs {}

const guard = { canActivate: () => false }
// Decorators are applied by hand, from the bottom up, because Node cannot run their syntax.
const descriptor: TypedPropertyDescriptor<Jobs['run']> = {
  value: Reflect.get(Jobs.prototype, 'run'),
}
UseGuards(guard)(Jobs.prototype, 'run', descriptor)
Get('jobs')(Jobs.prototype, 'run', descriptor)
Locked((id: number) => `job:${id}`, { timeoutMs: 0 })(Jobs.prototype, 'run', descriptor)
Locked('all jobs', { reentrant: true })(Jobs.prototype, 'run', descriptor)
SetMetadata('above', 1)(Jobs.prototype, 'run', descriptor)
Object.defineProperty(Jobs.prototype, 'run', descriptor)

function start(holdfast: DynamicModule) {
  const feature = { module: class Feature {}, providers: [Jobs, MoreJobs] }
  const root = { module: class App {}, imports: [feature, holdfast] }
  return NestFactory.createApplicationContext(root, { logger: false, abortOnError: false })
}

it('keeps the name and the metadata of decorators above and below', () => {
  const run = Reflect.get(Jobs.prototype, 'run')
  const metadata = ['above', 'path', '__guards__'].map((key) => new Reflector().get(key, run))
  expect([run.name, run.length, ...metadata]).toEqual(['run', 2, 1, 'jobs', [guard]])
})

it('locks by argument, in any module and in subclasses', async () => {
  const app = await start(HoldfastModule.forRoot({ url: 'memory:' }))
  const [jobs, more] = [app.get(Jobs), app.get(MoreJobs)]
  expect(await jobs.run(1, () => more.run(2, () => 'ran'))).toBe('ran')
  await expect(jobs.run(1, () => more.run(1, () => 'ran'))).rejects.toMatchObject({ lock: 'job:1' })
  await app.close()
})

it('takes options from a factory, and lets running work finish on shutdown', async () => {
  const config = {
    module: class Config {},
    providers: [{ provide: 'label', useValue: 'api' }],
    exports: ['label'],
  }
  const useFactory = async (label: string) => ({ engine: memory(), label })
  const app = await start(
    HoldfastModule.forRootAsync({ imports: [config], inject: ['label'], useFactory }),
  )
  const holdfast = app.get<Holdfast>(HOLDFAST)
  let closing: Promise<void> | undefined
  const report = await app.get(Jobs).run(1, async () => {
    closing = app.close()
    await new Promise((resolve) => setTimeout(resolve, 50))
    return await holdfast.inspect('job:1')
  })
  expect(report).toMatchObject({ holders: [{ about: { label: 'api' } }] })
  await closing
  await expect(holdfast.inspect('job:1')).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
})

it('fails instead of running without the intended lock', async () => {
  await expect(new Jobs().run(1, () => 1)).rejects.toThrow('Jobs.run uses @Locked')
  await expect(start(HoldfastModule.forRoot({ url: undefined }))).rejects.toThrow('url must be')
  await expect(start(HoldfastModule.forRoot({ url: 'memory:', engine: memory() }))).rejects.toThrow(
    'both',
  )
  expect(() => Locked('a')(Jobs.prototype, 'field', undefined as never)).toThrow('instance method')
})
