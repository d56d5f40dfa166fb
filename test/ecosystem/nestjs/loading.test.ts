// @module-tag full
// @module-tag oldest-nestjs
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { installBeside, root, run } from '../../support/package/packed.ts'

/** Decorators are applied by hand, because Node cannot run their syntax. */
const application = (load: string): string => `(async () => {
  const { NestFactory } = await ${load}('@nestjs/core')
  const { HOLDFAST, HoldfastModule, Locked, Scheduled } = await ${load}('holdfast/nestjs')
  let started, finish
  const running = new Promise((resolve) => (started = resolve))
  class Reports {
    async build() {
      started()
      await new Promise((resolve) => (finish = resolve))
      console.log('job finished')
    }
    onModuleDestroy() {
      console.log('module destroyed')
    }
  }
  const method = { value: Reports.prototype.build }
  Locked('database')(Reports.prototype, 'build', method)
  Scheduled('report', { everyMs: 1000 })(Reports.prototype, 'build', method)
  Object.defineProperty(Reports.prototype, 'build', method)

  const imports = [
    { module: class Feature {}, providers: [Reports] },
    HoldfastModule.forRootAsync({ useFactory: () => ({ url: 'memory:' }) }),
  ]
  const options = { logger: ['error'] }
  const app = await NestFactory.createApplicationContext({ module: class App {}, imports }, options)
  const mutex = app.get(HOLDFAST).mutex('database')
  await running
  console.log('locked', (await mutex.tryAcquire()) === null)
  const closed = app.close()
  setImmediate(finish)
  await closed
  await mutex.tryAcquire().catch((error) => console.log(error.code))
})()`

// NestJS 12 has only ES modules, which Holdfast's CommonJS has to load.
describe.each([
  [11, join(root, 'test/ecosystem/nestjs')],
  [12, root],
])('NestJS %i', (_, source) => {
  const project = mkdtempSync(join(tmpdir(), 'holdfast-nestjs-'))

  beforeAll(() => installBeside(project, ['@nestjs'], source))
  afterAll(() => rmSync(project, { recursive: true, force: true }))

  it.each([
    ['main.mjs', 'import'],
    ['main.cjs', 'require'],
  ])('runs a locked job, and waits for it on shutdown: %s', (file, load) => {
    writeFileSync(join(project, file), application(load))
    expect(run(process.execPath, [file], project).trim().split('\n')).toEqual([
      'locked true',
      'job finished',
      'module destroyed',
      'HOLDFAST_CLOSED',
    ])
  })
})
