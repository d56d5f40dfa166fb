// Reports the time that a new process takes to load a library and its client, connect and lock.
import { findContender } from '../contenders/index.mjs'

const { contender, url } = JSON.parse(process.argv[2])
const startedAt = performance.now()
const client = await findContender('redis', contender).open({ url })
const lock = client.lock('first-lock')
await lock.release(await lock.acquire())
process.send(performance.now() - startedAt)
