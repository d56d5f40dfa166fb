/** Makes three `once` calls through a pool that does not keep the process alive. */
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'

const [library, connectionString] = process.argv.slice(2)
const { connect } = await import(`${library}/index.js`)

const holdfast = await connect(new pg.Pool({ connectionString, allowExitOnIdle: true }))
await Promise.allSettled([0, 1500, 4000].map((ms) => holdfast.once(`${ms}`, () => sleep(ms))))
