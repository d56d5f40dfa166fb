/** Servers of the engines that store a log for each lock, with a way to damage it. */
import { runInThisContext } from 'node:vm'
import { MongoClient } from 'mongodb'
import { startMongodb } from './mongodb.ts'
import { type RunningMysql, startMysql } from './mysql.ts'

export interface Database extends AsyncDisposable {
  readonly url: string
  /** The requests in the log of a stored name, as text. */
  read(name: string): Promise<string>
  /** Edits each of them. */
  edit(name: string, change: (request: string) => string): Promise<void>
  /** Runs the engine's block of the step that deletes a log. */
  run(sql: string, script: string): Promise<unknown>
}

export async function onMysql(flavor: RunningMysql['flavor']): Promise<Database> {
  const server = await startMysql({ flavor })
  async function read(name: string): Promise<string> {
    const [row] = await server.query('SELECT entries FROM holdfast_lock WHERE name = ?', [name])
    return String(row?.['entries'])
  }
  return {
    url: server.url,
    read,
    async edit(name, change) {
      const entries = (await read(name)).replace(/[^\t\n]+(?=\n)/g, change)
      await server.query('UPDATE holdfast_lock SET entries = ? WHERE name = ?', [entries, name])
    },
    run: (sql) => server.query(sql),
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  }
}

export async function onMongodb(): Promise<Database> {
  const server = await startMongodb()
  const client = new MongoClient(server.url)
  const locks = client
    .db()
    .collection<{ _id: string; log: { request: string }[] }>('holdfast_locks')
  return {
    url: server.url,
    read: async (_id) => JSON.stringify((await locks.findOne({ _id }))?.log),
    async edit(_id, change) {
      const { log } = (await locks.findOne({ _id }))!
      const changed = log.map((entry) => ({ ...entry, request: change(entry.request) }))
      await locks.updateOne({ _id }, { $set: { log: changed } })
    },
    run: (_, script) => runInThisContext(`(db) => ${script}`)({ holdfast_locks: locks }),
    async [Symbol.asyncDispose]() {
      await client.close()
      await server[Symbol.asyncDispose]()
    },
  }
}

export const truncate = (request: string): string => request.slice(0, -1)
