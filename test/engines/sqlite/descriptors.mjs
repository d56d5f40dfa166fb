/** Opens a file with two engines, closes one, and prints the OS file locks that remain. */
import { readFileSync, statSync } from 'node:fs'

const [library, path] = process.argv.slice(2)
const { connect } = await import(`${library}/index.js`)
const { sqlite } = await import(`${library}/engines/sqlite/index.js`)
// Load the native binding before faking the platform, which selects the binary.
await sqlite({ path }).close()
Object.defineProperty(process, 'platform', { value: 'darwin' })
const [one, two] = [await connect(`sqlite:${path}`), await connect(`sqlite:${path}`)]
await two.mutex('b').run(() => undefined)
const lease = await one.mutex('a').acquire()
await two.diagnose()
await two.close()
const locks = readFileSync('/proc/locks', 'utf8')
  .split('\n')
  .filter((line) => line.includes(` ${process.pid} `))
  .filter((line) => line.includes(`:${statSync(path).ino} `))
console.log(
  JSON.stringify({
    opened: [...globalThis.openedFiles],
    locks: locks.length,
    released: await lease.release(),
  }),
)
await one.close()
