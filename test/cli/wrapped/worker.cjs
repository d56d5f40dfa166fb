// Writes to `log` all the time, and needs a moment to stop. With ON_SIGNAL=ignore, it only records
// signals. It also stops when the file `finish` appears, which stands for the end of its work.
const { appendFileSync, existsSync, writeFileSync } = require('node:fs')

const CLEAN_UP_MS = 600

const log = (text) => appendFileSync('log', `${process.env.HOLDFAST_FENCE} ${text}\n`)
let cleanUp
function stop() {
  cleanUp ??= setTimeout(() => {
    log('done')
    process.exit(0)
  }, CLEAN_UP_MS)
}

for (const signal of ['SIGTERM', 'SIGINT', 'SIGHUP', 'SIGQUIT']) {
  process.on(signal, () => {
    appendFileSync('signals', `${signal}\n`)
    if (process.env.ON_SIGNAL !== 'ignore') stop()
  })
}
setInterval(() => {
  log('write')
  if (existsSync('finish')) stop()
}, 20)
log('start')
writeFileSync('worker.pid', `${process.pid}\n`)
