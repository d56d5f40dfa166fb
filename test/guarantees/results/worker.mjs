/** A service that charges inside `once`. The test can pause a request at any step of its work. */
import { connect } from 'holdfast'
import { send, serveCommands } from '../../support/processes/commands.mjs'

const { url: holdfastUrl } = JSON.parse(process.argv[2])
const [url] = holdfastUrl.split('?')

async function openPostgres() {
  const { default: pg } = await import('pg')
  const { guard } = await import('holdfast/postgres')
  const pool = new pg.Pool({ connectionString: url, max: 100 })
  const insert = async (client, id) =>
    (await client.query('INSERT INTO payments VALUES ($1) ON CONFLICT DO NOTHING', [id])).rowCount
  return { guard, insert, checkOut: () => pool.connect() }
}

async function openMysql() {
  const { createPool } = await import('mysql2/promise')
  const { guard } = await import('holdfast/mysql')
  const pool = createPool({ uri: url, connectionLimit: 100 })
  const insert = async (client, id) =>
    (await client.query('INSERT IGNORE INTO payments VALUES (?)', [id]))[0].affectedRows
  return { guard, insert, checkOut: () => pool.getConnection() }
}

const { guard, insert, checkOut } = await (url.startsWith('mysql:') ? openMysql() : openPostgres())
const holdfast = await connect(holdfastUrl)

async function transaction(work) {
  const client = await checkOut()
  try {
    await client.query('BEGIN')
    const result = await work(client)
    await client.query('COMMIT')
    return result
  } catch (error) {
    await client.query('ROLLBACK')
    throw error
  } finally {
    client.release()
  }
}

/** The paused requests, by key. */
const paused = new Map()
let repeats = 0
/** The keys whose work returned before its commit. */
const refusedKeys = []

/** The application's own signals, by lease. A `lost` listener aborts them. */
const cancellations = new WeakMap()
holdfast.on('lost', ({ lease }) => cancellations.get(lease)?.abort())

function pay({ key, receipt, shape, items, pause, declinedItem, limits }) {
  async function reach(lease, item, step) {
    if (pause?.item !== item || pause.step !== step) return
    await new Promise((resume) => {
      paused.set(key, { lease, resume })
      send({ [`paused ${key}`]: true })
    })
  }

  async function charge(lease, client, item) {
    if (shape !== 'unguarded payment') await guard(lease, client)
    const isNew = await insert(client, `${key}/${item}`)
    await reach(lease, item, 'inserted')
    if (isNew) await client.query(`UPDATE accounts SET debits = debits + 1 WHERE id = '${key}'`)
    else repeats++
    await reach(lease, item, 'debited')
    if (item === declinedItem) throw new Error('declined')
  }

  async function chargeItems(lease) {
    const cancellation = new AbortController()
    cancellations.set(lease, cancellation)
    const { signal } = shape === 'cancellable batch' ? cancellation : lease
    for (let item = 0; item < items; item++) {
      if (item > 0 && signal.aborted) return `${receipt}, stopped early`
      await transaction((client) => charge(lease, client, item))
      await reach(lease, item, 'committed')
    }
    return receipt
  }

  const call =
    shape === 'enclosed payment'
      ? transaction((client) =>
          holdfast.once(key, (lease) => charge(lease, client, 0).then(() => receipt), limits),
        )
      : holdfast.once(key, chargeItems, limits)
  return call.then(
    (result) => ({ result }),
    (error) => {
      if (error.message.includes('transaction was still open')) refusedKeys.push(key)
      return { error: error.code ?? error.message, returned: error.result }
    },
  )
}

serveCommands({
  pay,
  resume: ({ key }) => paused.get(key).resume(),
  /** A holder learns of a forced release at its next renewal. */
  async renew({ key }) {
    await Promise.allSettled([paused.get(key).lease.renew()])
  },
  /** Waits until the lease has ended, and returns the reason. */
  async loss({ key }) {
    const { signal } = paused.get(key).lease
    if (!signal.aborted) await new Promise((resolve) => signal.addEventListener('abort', resolve))
    return signal.reason.reason
  },
  report: () => ({ refusedKeys, repeats }),
})
send({ ready: true })
