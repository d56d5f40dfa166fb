/** Runs one tick of a table with full histories, then prints its status and the heap in use. */
import { connect } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import { rowsDueAt, storeHistories } from '../../bench/contenders/stored-rows.mjs'
import { collect } from '../../bench/worker/collect.mjs'

const [url, count] = process.argv.slice(2)
const timeouts = { ttlMs: 60_000, commandTimeoutMs: 20_000, requestTimeoutMs: 30_000 }
const holdfast = await connect(url, timeouts)
const tick = Math.ceil(Date.now() / 1000 + 10) * 1000
const rows = rowsDueAt(tick, Number(count), 'tenant')
await storeHistories(holdfast, { url, family: 'report', rows, tick })

const ran = []
await new Promise((resolve) => {
  // With catchUp, the tick also runs if a slow machine starts after it.
  const options = { list: () => structuredClone(rows), catchUp: true }
  scheduleEach(holdfast, 'report', options, ({ row }) => {
    if (ran.push(row.id) === rows.length) resolve()
  })
})

const { jobs } = await holdfast.status()
collect()
const heapMb = process.memoryUsage().heapUsed / 1e6
const fullHistories = jobs.filter(({ runs }) => runs.length === 20 && runs[0].tick === tick).length
await holdfast.close()
console.log(JSON.stringify({ runs: ran.length, rows: new Set(ran).size, fullHistories, heapMb }))
