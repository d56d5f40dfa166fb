// @module-tag redis
// @module-tag openssl
// @module-tag newest-nestjs
/** The guide's recipe on the newest NestJS. test/adoption deploys it on the oldest. */
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { CLIENTS, HttpLoad } from '../../support/load/http-load.mjs'
import { root } from '../../support/package/packed.ts'
import { fullIf } from '../../support/repeats.ts'
import { recipe, useProject } from './project.ts'

const deploy = useProject(join(root, 'test/ecosystem/nestjs/node_modules'))

/** Decorators are applied by hand, because Node cannot run their syntax. */
const application = (platform: string): string => `
import { Controller, Post } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ${platform}Adapter as Adapter } from '@nestjs/platform-${platform.toLowerCase()}'
import { HOLDFAST, HoldfastModule } from 'holdfast/nestjs'
import { schedule } from 'holdfast/schedule'
${recipe('Shutting down NestJS', { '10_000': '600_000', 'onDrain })': 'onDrain, finishMs: 600_000 })' }, 'nestjs')}

const locked = (work) => holdfast.mutex(crypto.randomUUID()).run(work)
class Orders {
  pool = { query: () => sleep(2) }
  create() {
    return locked(() => this.pool.query())
  }
  onModuleDestroy() {
    this.pool = undefined
    return locked(() => console.log('destroyed'))
  }
  onApplicationShutdown() {
    console.log('shut down')
  }
}
Post()(Orders.prototype, 'create', { value: Orders.prototype.create })
Controller()(Orders)

const imports = [HoldfastModule.forRoot({ ttlMs: 60_000, requestTimeoutMs: 60_000, finishMs: 600_000 })]
const module = { module: class App {}, imports, controllers: [Orders] }
const app = await NestFactory.create(module, new Adapter(), { logger: ['error', 'warn'] })
const holdfast = app.get(HOLDFAST)
drainFirst(holdfast, app)
await app.listen(process.env.PORT, '127.0.0.1')
schedule(holdfast, 'job-' + process.pid, { everyMs: 1000 }, async () => {
  console.log('ready')
  await once(app.getHttpServer(), 'close')
  await sleep(100)
  await app.get(Orders).create()
})
`

for (const rounds of [2, 20]) {
  describe(`${rounds} shutdowns`, { ...fullIf(rounds > 2), timeout: 1_800_000 }, () => {
    it.concurrent.each(['Express', 'Fastify'])(
      'fail no request, job or hook on %s',
      async (platform) => {
        const service = await deploy()
        for (let round = 0; round < rounds; round++) {
          await using program = await service.startModule(application(platform))
          await using load = new HttpLoad(service.origin)
          await load.warmUp()
          const code = await program.end(round % 2 ? 'SIGINT' : 'SIGTERM')
          expect([code, program.lines]).toEqual([0, ['ready', 'destroyed', 'shut down']])
          expect(await load.untilRefused()).toEqual({
            201: expect.any(Number),
            ECONNREFUSED: CLIENTS,
          })
        }
        expect(await service.runs()).toEqual(Array.from({ length: rounds }, () => 'succeeded'))
      },
    )
  })
}
