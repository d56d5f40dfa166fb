/** A replica of a backlog. It loads in advance, so that a slow machine does not delay its joining. */
import { on } from 'node:events'
import { readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { setTimeout } from 'node:timers/promises'
import { startApplication } from '../../backlog/application.ts'
import type { Entry, Settings } from '../../backlog/history.ts'
import type { Table } from '../../backlog/table.ts'
import { watchStalls } from '../history.ts'

const [library, url, tablePath] = process.argv.slice(2) as [string, string, string]
const require = createRequire(`${library}/package.json`)
const { connect } = require('holdfast') as typeof import('holdfast')
const log = (entry: Entry): void => void process.send!({ ...entry, at: Date.now() })
const host = {
  library: require('holdfast/schedule') as typeof import('holdfast/schedule'),
  now: () => Date.now(),
  sleep: (ms: number, signal?: AbortSignal) => setTimeout(ms, undefined, { signal }),
  readTable: () => JSON.parse(readFileSync(tablePath, 'utf8')) as Table,
  log,
}
process.on('warning', ({ code = '', message }: Error & { code?: string }) =>
  log({ type: 'warning', code, message }),
)

const messages = on(process, 'message')
process.send!('ready')
const [settings] = (await messages.next()).value as [Settings]
watchStalls(({ from, to }) => log({ type: 'stalled', from: Date.now() - Math.ceil(to - from) }))
const stop = startApplication({ ...host, holdfast: await connect(url) }, settings)
await messages.next()
await stop()
