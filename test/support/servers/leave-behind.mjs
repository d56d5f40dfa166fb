/** Starts a server, prints its details, and waits to be killed. */
import { startServer } from './servers.ts'

const { pid, dir } = await startServer()
console.log(JSON.stringify({ server: pid, folder: dir }))
setInterval(() => {}, 60_000)
