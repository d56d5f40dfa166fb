/** A traced application, which runs the commands that application.ts sends. */
import assert from 'node:assert'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../../../scripts/servers/until.mjs'
import { clients, embeddedStatements, project } from './clients.mjs'
import { startTracing } from './tracer.mjs'

const settings = JSON.parse(process.argv[2])
const recipe = settings.samplerModule && (await import(settings.samplerModule))
const { inRequest, takeSpans } = startTracing(recipe?.sampler, settings)
const [{ connect, EngineError }, { schedule }, { instrument }] = settings.entryPoints.map((path) =>
  project(path),
)
instrument()
const client = await clients[settings.client](settings)
const holdfast = await connect(client, settings.options)

let leader
let candidate
let calls = 0

const commands = {
  takeSpans,
  statements: () => embeddedStatements,
  findings: () => holdfast.diagnose(),

  /** Resolves to what was stored. Some instrumentations trace only inside another span. */
  store: ({ name, result, error }) =>
    inRequest(async () => {
      await holdfast.once(name, () => result)
      const job = schedule(holdfast, 'failing', { everyMs: 1000, onError() {} }, () => {
        throw new Error(error)
      })
      const history = async () => JSON.stringify(await holdfast.jobs())
      await until(async () => (await history()).includes(error), {
        what: 'the stored error',
        everyMs: 200,
      })
      await job.stop()
      return await holdfast.once(name, () => 'ran again')
    }),

  readOwnKey: () => inRequest(() => client.get('key')),

  request: () => inRequest(() => holdfast.mutex('request').run(() => {})),

  scheduleIdleJob() {
    const hour = (new Date().getUTCHours() + 12) % 24
    schedule(holdfast, 'nightly', { cron: `0 ${hour} * * *` }, () => {})
  },

  /** The leader is another instance, with a TTL so long that it sends nothing. */
  async standBy(leaderUrl) {
    const other = await connect(leaderUrl ?? client, { commandTimeoutMs: 30_000, direct: false })
    leader = await other.election('leader', { ttlMs: 3_600_000 }).campaign()
    candidate = holdfast.election('leader').campaign()
    await until(async () => (await other.inspect('leader')).waiting === 1, { what: 'a candidate' })
  },

  async takeOver() {
    await leader.resign()
    await candidate
  },

  /** Starts five calls a second, and resolves to whether one succeeded. */
  async isServedWithin(seconds) {
    let isServed = false
    for (let left = seconds * 5; left > 0; left--) {
      const call = holdfast.mutex(`call:${calls++}`).run(() => {
        isServed = true
      })
      call.catch((error) => assert.ok(error instanceof EngineError, error))
      await sleep(200)
      if (isServed) return true
    }
    return false
  },

  async exit() {
    await holdfast.close()
    for (const stream of [process.stdout, process.stderr]) {
      await new Promise((resolve) => stream.write('', resolve))
    }
    process.exit()
  },
}

process.on('message', ({ command, argument }) => {
  // A failure ends the process, and the test reports its output.
  void Promise.resolve(commands[command](argument)).then((value) => process.send({ value }))
})
process.send({})
