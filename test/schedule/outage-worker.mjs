/** A worker that sends each tenant's report to a mail provider, and also runs one other job. */
import { connect } from 'holdfast'
import { schedule, scheduleEach } from 'holdfast/schedule'
import { send, serveCommands } from '../support/processes/commands.mjs'

const { url, options } = JSON.parse(process.argv[2])
const holdfast = await connect(url, options)
const errors = []
const onError = (error, { name }) => void errors.push(`${name} ${error.message}`)

let fillTable
const table = new Promise((resolve) => {
  fillTable = resolve
})
let reports

const input = serveCommands({
  /** The first list waits for `fill`, so the caller can choose a tick that follows every start. */
  start({ provider, concurrency }) {
    const sendReport = async ({ row, signal }) => {
      const response = await fetch(`${provider}/${row.id}`, { method: 'POST', signal })
      const text = await response.text()
      if (!response.ok) throw new Error(text)
    }
    const each = { list: () => table, concurrency, onError }
    reports = scheduleEach(holdfast, 'report', each, sendReport)
    schedule(holdfast, 'other', { manual: true, onError }, () => {})
  },
  fill({ tenants, cron }) {
    fillTable(Array.from({ length: tenants }, (_, id) => ({ id, cron, timezone: 'UTC' })))
  },
  refresh: () => reports.refresh(),
  /** Returns what `onError` has received. */
  async close() {
    await holdfast.close({ finishMs: 60_000 })
    input.close()
    return errors
  },
})
send({ ready: true })
