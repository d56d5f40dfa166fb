// The baselines on SQLite: plain transactions, without leases.
import { openDatabase } from '../suite/sqlite.mjs'
import { RETRIED_ROW, retriedLocks } from './retried.mjs'

/** Creates a row for each process. */
function setUp({ folder, processes }) {
  const db = openDatabase(folder)
  db.exec(
    'PRAGMA journal_mode = WAL; CREATE TABLE n (name TEXT PRIMARY KEY, owner TEXT, fence INTEGER)',
  )
  for (let at = 0; at < processes; at++) {
    db.prepare('INSERT INTO n VALUES (?, NULL, 0)').run(`lock-${at}`)
  }
  db.close()
}

function transactionStarter(db) {
  const begin = db.prepare('BEGIN IMMEDIATE')
  return async () => {
    for (let tries = 0; ; tries++) {
      try {
        return begin.run()
      } catch (error) {
        if (error.errcode !== 5) throw error
        if (tries < 3) await new Promise((resolve) => setImmediate(resolve))
        else await new Promise((resolve) => setTimeout(resolve, 1 + Math.random() * 4))
      }
    }
  }
}

/** One lock per process, whatever its name: one transaction to acquire, and one to release. */
function bareTransactions({ folder, index }) {
  const db = openDatabase(folder)
  const begin = transactionStarter(db)
  db.exec('PRAGMA synchronous = NORMAL')
  const commit = db.prepare('COMMIT')
  const select = db.prepare('SELECT owner, fence FROM n WHERE name = ?')
  const own = db.prepare('UPDATE n SET owner = ?, fence = fence + 1 WHERE name = ?')
  const free = db.prepare('UPDATE n SET owner = NULL WHERE name = ? AND owner = ?')
  const name = `lock-${index}`
  let sequence = 0
  return {
    async acquire() {
      await begin()
      if (select.get(name).owner !== null) throw new Error('the lock is already held')
      sequence += 1
      own.run(`${index} ${sequence}`, name)
      commit.run()
    },
    async release() {
      await begin()
      free.run(name, `${index} ${sequence}`)
      commit.run()
    },
    async close() {
      db.close()
    },
  }
}

async function open(options) {
  const lock = bareTransactions(options)
  return { lock: () => lock, close: () => lock.close() }
}

/** @param {{ folder: string }} options */
async function openRetriedRow({ folder }) {
  const db = openDatabase(folder, 10_000)
  db.exec(`PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE IF NOT EXISTS retried (name TEXT PRIMARY KEY) WITHOUT ROWID`)
  const insert = db.prepare('INSERT OR IGNORE INTO retried VALUES (?)')
  const remove = db.prepare('DELETE FROM retried WHERE name = ?')
  return retriedLocks({
    insert: async (name) => insert.run(name).changes,
    remove: async (name) => remove.run(name),
    close: async () => db.close(),
  })
}

/** @type {import('./index.mjs').Contender[]} */
export const sqliteContenders = [
  { name: 'bare transactions', kind: 'baseline', engine: 'sqlite', setUp, open },
  { name: RETRIED_ROW, kind: 'baseline', engine: 'sqlite', open: openRetriedRow },
]
