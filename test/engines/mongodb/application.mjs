/** An application that passes its own client to Holdfast, and runs one scenario. */
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'

const { library, scenario, url, from, name, tracer, holdMs, options } = JSON.parse(process.argv[2])
const tracing = tracer && (await import(tracer)).startTracing(undefined, {})
const load = createRequire(from)
const { connect } = load(`${library}/index.js`)
const driver = load(name)

const POOL_SIZE = 2
const settings = { maxPoolSize: POOL_SIZE }
const given = driver.Mongoose
  ? await driver.connect(url, settings)
  : new driver.MongoClient(url, settings)
const client = driver.Mongoose ? given.connection.getClient() : given
const holdfast = await connect(given, options)

/** Resolves to a function that says whether the pool has been full ever since. */
async function fillPool() {
  let [inUse, isFull] = [0, true]
  const filled = new Promise((resolve) => {
    client.on('connectionCheckedOut', () => ++inUse === POOL_SIZE && resolve())
  })
  client.on('connectionCheckedIn', () => {
    isFull = false
  })
  for (let count = 0; count < POOL_SIZE; count++) {
    void client.db('admin').command({ sleep: 1, secs: 600, lock: 'none' })
  }
  await filled
  return () => isFull
}

const scenarios = {
  async 'full pool'() {
    const lease = await holdfast.mutex('report').acquire()
    let isFull
    const result = await holdfast.once('event', async () => {
      isFull = await fillPool()
      console.log('working')
      await sleep(holdMs)
      return 'first'
    })
    await lease.renew()
    const isTraced = tracing?.takeSpans().some(({ text }) => text.includes('findAndModify'))
    console.log(JSON.stringify({ result, held: lease.held, isFull: isFull(), isTraced }))
  },
  async script() {
    console.log(await holdfast.once('event', () => 'done'))
    await (driver.Mongoose ? given.disconnect() : client.close())
  },
  async holder() {
    const lease = await holdfast.mutex('report').acquire()
    process.once('beforeExit', () => console.log('exiting by itself'))
    process.once('SIGTERM', () => {
      console.log(`held: ${lease.held}`)
      void holdfast.close().then(() => process.exit(0))
    })
    console.log('holding')
  },
}

await (tracing ? tracing.inRequest(scenarios[scenario]) : scenarios[scenario]())
