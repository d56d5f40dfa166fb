/** A replica with two jobs. The files `broken` and `slow` in its folder change how one behaves. */
import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../dist/index.mjs'
import { schedule } from '../../dist/schedule/index.mjs'

const holdfast = await connect(process.argv[2], { ttlMs: 120_000, requestTimeoutMs: 60_000 })

async function sendInvoices({ tick }) {
  console.log(`invoices ${tick.getTime()}`)
  while (existsSync('slow')) await sleep(50)
  if (!existsSync('broken')) return
  const refused = new Error('connect failed with api_key=hunter2')
  const cause = new AggregateError([Object.assign(refused, { code: 'ECONNREFUSED' })])
  const message = '<img src=x onerror=alert(1)> was refused\nby https://api.example/?to=a@b.example'
  throw new TypeError(message, { cause })
}

// Its first tick is centuries away, so only the tests run it.
const timing = { cron: '0 30 2 * * 1-5 2999', timezone: 'Asia/Tokyo' }
schedule(holdfast, 'invoices', { ...timing, onError() {} }, sendInvoices)
schedule(holdfast, 'heartbeat', { everyMs: 250 }, () => {})
