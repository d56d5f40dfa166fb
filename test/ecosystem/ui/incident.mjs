/** One process of an incident: 300 healthy locks, a hung holder, a long queue and a deadlock. */
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '../../../dist/index.mjs'
import { runTick } from '../../../dist/schedule/index.mjs'

const [url, label] = process.argv.slice(2)
const holdfast = await connect(url, {
  label,
  ttlMs: 600_000,
  requestTimeoutMs: 60_000,
  recordCallSite: true,
})
const hang = () => sleep(3_600_000)

async function whenHeld(name) {
  while ((await holdfast.inspect(name)) === null) await sleep(50)
}

async function transfer(from, to) {
  await holdfast.mutex(from).run(async () => {
    await whenHeld(to)
    await holdfast.mutex(to).run(() => console.log('transferred'))
  })
}

if (label === 'reporting') {
  void holdfast.mutex('ledger').run(hang)
  await runTick(holdfast, 'nightly', { cron: '0 0 1 7 *' }, () => {
    throw new Error('The <b>disk</b> is full.')
  }).catch(() => {})
} else if (label === 'billing') {
  transfer('wallet:b', 'wallet:a').catch(console.log)
  await whenHeld('ledger')
  for (let n = 0; n < 240; n++)
    void holdfast.mutex('invoices').run(() => holdfast.mutex('ledger').run(hang))
} else {
  transfer('wallet:a', 'wallet:b').catch(console.log)
  for (let n = 0; n < 300; n++) void holdfast.mutex(`order:${n}`).run(hang)
}
