/** The functions that the README leaves to its reader. None of them stops at a signal. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { Ledger, now } from './ledger.ts'

interface Order {
  readonly id: number
}

const STEP_MS = 250
const ORDER_EVERY_MS = 3000

const ledger = new Ledger(process.env['LEDGER'] ?? '')
const connectionString = process.env['DATABASE_URL']
const pool = connectionString ? new pg.Pool({ connectionString }).on('error', () => {}) : undefined

/** One step of work. It fails while the application's database, if there is one, is down. */
async function step(): Promise<void> {
  await sleep(STEP_MS)
  await pool?.query('SELECT 1')
}

/** Waits out the errors of its database, as a job that is meant to be robust does. */
export async function sendReport(...args: unknown[]): Promise<void> {
  const tick = args.find((arg) => arg instanceof Date)
  if (tick === undefined) throw new TypeError('The README no longer passes the tick to its job.')
  const run = randomUUID()
  ledger.write({ type: 'job started', run, tick: tick.getTime() })
  do await step().catch(() => {})
  while (!ledger.has('finish'))
  ledger.write({ type: 'job ended', run })
}

/** Only an error ends it. It reads the signal just to keep former leaders out of the ledger. */
export async function consume(signal: AbortSignal): Promise<never> {
  try {
    for (;;) {
      await step()
      if (!signal.aborted) ledger.write({ type: 'led' })
    }
  } catch (error) {
    ledger.write({ type: 'leader threw' })
    throw error
  }
}

/** Ignores the idempotency key, so that each repeat has a receipt of its own. */
export async function charge({ id: order }: Order): Promise<string> {
  ledger.write({ type: 'charging', order })
  if (ledger.has('hold')) ledger.write({ type: 'held', order })
  do await sleep(STEP_MS)
  while (ledger.has('hold'))
  const receipt = randomUUID()
  ledger.write({ type: 'charged', order, receipt })
  return receipt
}

/** Every replica receives every order, as a webhook that is delivered until it succeeds. */
export async function receiveOrders(handle: (order: Order) => Promise<string>): Promise<void> {
  const deliver = async (order: number, type: 'paid' | 'audited'): Promise<void> => {
    for (;;) {
      try {
        return ledger.write({ type, order, receipt: await handle({ id: order }) })
      } catch {
        ledger.write({ type: 'refused', order })
        await sleep(ORDER_EVERY_MS)
      }
    }
  }
  ledger.write({ type: 'ready' })
  const payments = new Map<number, Promise<void>>()
  for (; !ledger.has('audit'); await sleep(STEP_MS)) {
    const order = Math.ceil(now() / ORDER_EVERY_MS)
    if (payments.has(order)) continue
    ledger.write({ type: 'ordered', order })
    payments.set(order, deliver(order, 'paid'))
  }
  for (const [order, payment] of payments) await payment.then(() => deliver(order, 'audited'))
}
