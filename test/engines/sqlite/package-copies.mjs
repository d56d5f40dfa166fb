/**
 * Opens one file through two copies of Holdfast, each with its own node_modules, and closes one.
 * Prints how many OS file locks the other still holds.
 */
import { readFileSync, statSync } from 'node:fs'

const [one, other, path] = process.argv.slice(2)
const [{ connect }, second] = await Promise.all(
  [one, other].map((library) => import(`${library}/index.js`)),
)
const locks = () =>
  readFileSync('/proc/locks', 'utf8')
    .split('\n')
    .filter((line) => line.includes(` ${process.pid} `))
    .filter((line) => line.includes(`:${statSync(`${path}-shm`).ino} `)).length
const holdfast = await connect(`sqlite:${path}`)
const lease = await holdfast.mutex('a').acquire()
const copy = await second.connect(`sqlite:${path}`)
const taken = await copy.mutex('a').tryAcquire()
await copy.close()
console.log(
  JSON.stringify({
    apart: connect !== second.connect,
    taken: taken !== null,
    locks: locks(),
    released: await lease.release(),
  }),
)
await holdfast.close()
