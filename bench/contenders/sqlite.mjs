// Baselines on SQLite: plain transactions, without leases.
import { closeSync, openSync, watch, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { openDatabase } from '../suite/sqlite.mjs'

/** Creates the tables and the wake-up files. */
function setUp({ folder, processes }) {
  const db = openDatabase(folder)
  db.exec(
    'PRAGMA journal_mode = WAL; CREATE TABLE l (owner, fence); INSERT INTO l VALUES (NULL, 0); ' +
      'CREATE TABLE q (seq INTEGER PRIMARY KEY AUTOINCREMENT, id); ' +
      'CREATE TABLE n (name TEXT PRIMARY KEY, owner TEXT, fence INTEGER)',
  )
  for (let at = 0; at < processes; at++) {
    db.prepare('INSERT INTO n VALUES (?, NULL, 0)').run(`lock-${at}`)
    writeFileSync(join(folder, `wake-${at}`), '.')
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

/** One shared lock: two tables, and a wake-up file per process. */
function bareHandoff({ folder, index, processes }) {
  const db = openDatabase(folder)
  const begin = transactionStarter(db)
  const wakeFiles = Array.from({ length: processes }, (_, at) =>
    openSync(join(folder, `wake-${at}`), 'r+'),
  )
  const byte = Buffer.from('.')
  const commit = db.prepare('COMMIT')
  const select = db.prepare('SELECT owner, fence FROM l')
  const own = db.prepare('UPDATE l SET owner = ?, fence = fence + 1')
  const free = db.prepare('UPDATE l SET owner = NULL')
  const enqueue = db.prepare('INSERT INTO q (id) VALUES (?)')
  const head = db.prepare('SELECT seq, id FROM q ORDER BY seq LIMIT 1')
  const drop = db.prepare('DELETE FROM q WHERE seq = ?')
  db.exec('PRAGMA synchronous = NORMAL')
  let wake
  const check = () => {
    if (wake === undefined || select.get().owner !== index) return
    const go = wake
    wake = undefined
    go()
  }
  const watcher = watch(join(folder, `wake-${index}`), check)
  return {
    async acquire() {
      await begin()
      const taken = select.get().owner !== null
      if (taken) enqueue.run(index)
      else own.run(index)
      commit.run()
      if (!taken) return
      await new Promise((resolve) => {
        wake = resolve
        check()
      })
    },
    async release() {
      await begin()
      const next = head.get()
      if (next === undefined) {
        free.run()
      } else {
        own.run(next.id)
        drop.run(next.seq)
      }
      commit.run()
      if (next !== undefined) writeSync(wakeFiles[next.id], byte, 0, 1, 0)
    },
    async close() {
      watcher.close()
      for (const file of wakeFiles) closeSync(file)
      db.close()
    },
  }
}

/** One lock per process: one transaction to acquire it, and one to release it. */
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

/**
 * These baselines have one lock per process, whatever its name.
 * @returns {import('./index.mjs').Contender}
 */
function baseline(name, create) {
  const open = async (options) => {
    const { close, ...lock } = create(options)
    return { lock: () => lock, close }
  }
  return { name, kind: 'baseline', engine: 'sqlite', singleCaller: true, setUp, open }
}

export const sqliteContenders = [
  baseline('bare transactions', bareTransactions),
  baseline('bare handoff', bareHandoff),
]
