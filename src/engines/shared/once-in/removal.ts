import { idOf, type ResultTable } from './table.ts'

const PRUNED_AT_ONCE = 1000

export async function forgetResult({ query, now }: ResultTable, key: string): Promise<boolean> {
  const row = `holdfast_result WHERE id = '${idOf(key)}'`
  const [found] = await query(`SELECT CASE WHEN expires_at <= ${now} THEN 'expired' ELSE 'live' END
    AS answer FROM ${row} FOR UPDATE`)
  if (found !== undefined) await query(`DELETE FROM ${row}`)
  return found === 'live'
}

/** Locks by primary key only: on MySQL, a locking scan would block the claims of other keys. */
export async function pruneResults({ query, now, byId }: ResultTable): Promise<number> {
  const expired = `expires_at <= (SELECT ${now})`
  // MariaDB would turn a long IN list into a join, and scan the table.
  const among = (ids: string[]): string => `(id = '${ids.join("' OR id = '")}') AND ${expired}`
  const rows = await query(`SELECT id AS answer FROM holdfast_result WHERE ${expired}
    ORDER BY expires_at LIMIT ${PRUNED_AT_ONCE}`)
  const found = rows.filter((id) => /^\w+$/.test(id))
  if (found.length === 0) return 0
  const locked = await query(
    `SELECT id AS answer FROM ${byId} WHERE ${among(found)} FOR UPDATE SKIP LOCKED`,
  )
  const target = byId === 'holdfast_result' ? '' : 'holdfast_result '
  if (locked.length > 0) await query(`DELETE ${target}FROM ${byId} WHERE ${among(locked)}`)
  return locked.length
}
