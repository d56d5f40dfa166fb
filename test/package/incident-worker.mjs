/** A process of an application with tenant reports. The test copies it beside the installed package. */
import { connect } from 'holdfast'
import { scheduleEach } from 'holdfast/schedule'
import { send, serveCommands } from '../support/processes/commands.mjs'

const { url, options } = JSON.parse(process.argv[2])
const holdfast = await connect(url, options)

const seen = { sent: [], refused: [], warnings: [], listedAt: [] }
process.removeAllListeners('warning').on('warning', ({ code }) => seen.warnings.push(code))

let setFirstRows
let rows = new Promise((resolve) => {
  setFirstRows = resolve
})
let service = { isDown: false, refuseOnce: [] }

function list() {
  seen.listedAt.push(Date.now())
  return rows
}

function sendReport({ row, tick }) {
  const report = `${row.id}@${tick.getTime()}`
  if (service.isDown) throw new Error('503 Service Unavailable')
  if (service.refuseOnce.includes(report) && !seen.refused.includes(report)) {
    seen.refused.push(report)
    throw new Error('429 Too Many Requests')
  }
  seen.sent.push(report)
}

serveCommands({
  /** The first list waits for `setRows`, so the caller can choose a tick that follows the start. */
  start({ settings }) {
    scheduleEach(holdfast, 'report', { ...settings, list, onError() {} }, sendReport)
  },
  /** With `once`, later lists never return, so this worker stores the jobs but runs no tick. */
  setRows({ table, once }) {
    setFirstRows(table)
    rows = once ? new Promise(() => {}) : table
  },
  setService(state) {
    service = state
  },
  seen: () => seen,
  holdfast: ({ method, args }) => holdfast[method](...args),
})
send({ ready: true })
