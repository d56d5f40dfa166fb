import type { ListQuery, LockPage } from '../../../core/contract/engine.ts'
import { decode, encode } from '../storage/schema.ts'
import type { Transaction } from '../storage/transaction.ts'
import { Queue } from './queue.ts'

const MAX_PAGE_SIZE = 500

/** Returns the page after the cursor, omitting locks whose leases have all expired. */
export function listLocks(transaction: Transaction, query: ListQuery): LockPage {
  const limit = Math.min(query.limit, MAX_PAGE_SIZE)
  const prefix = encode(query.prefix)
  const names: string[] = []
  const rows = transaction.sql.lockNames.all(query.cursor ?? '', prefix, limit)
  let last = ''
  for (const row of rows) {
    const name = row['name'] as string
    if (!name.startsWith(prefix)) return { names }
    last = name
    if ((row['quiet_us'] as number) <= transaction.nowUs) {
      const queue = Queue.find(transaction, decode(name))
      queue?.refresh()
      queue?.save()
      if (queue?.isTaken !== true) continue
    }
    names.push(decode(name))
  }
  return rows.length < limit ? { names } : { names, cursor: last }
}
