/** Holds the lock of its second argument, and has the manual jobs of the others. First attempts hang. */
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'

const [url, lock, ...jobs] = process.argv.slice(2)
const holdfast = await connect(url)
const hang = () => new Promise(() => {})
if (lock) await holdfast.mutex(lock).acquire()
for (const name of jobs) {
  schedule(holdfast, name, { manual: true, onError() {} }, ({ attempt }) => {
    console.log(`ran ${name} ${attempt}`)
    return attempt === 1 ? hang() : undefined
  })
}
setInterval(() => {}, 60_000)
console.log('started')
