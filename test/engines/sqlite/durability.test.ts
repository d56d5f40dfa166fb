// @module-tag isolated
import { DatabaseSync, StatementSync } from 'node:sqlite'
import { connect, type Holdfast } from 'holdfast'
import { expect, it, onTestFinished, vi } from 'vitest'
import { until } from '../../support/until.ts'
import { scratch } from './support.ts'

const FULL = 2

/** Records, for each commit that changed a row, whether SQLite waited for the disk. */
function recordCommits(): boolean[] {
  const commits: boolean[] = []
  const prepare = Reflect.get(DatabaseSync.prototype, 'prepare')
  const changes = new WeakMap<DatabaseSync, unknown>()
  const note = (database: DatabaseSync): void => {
    if (database.isTransaction) return
    const sql = 'SELECT total_changes() AS total, synchronous FROM pragma_synchronous'
    const { total, synchronous } = prepare.call(database, sql).get() ?? {}
    if (total !== (changes.get(database) ?? 0)) commits.push(synchronous === FULL)
    changes.set(database, total)
  }
  const spy = vi.spyOn(DatabaseSync.prototype, 'prepare')
  spy.mockImplementation(function (this: DatabaseSync, ...args) {
    const statement = prepare.apply(this, args)
    for (const method of ['run', 'get', 'all'] as const) {
      const value = (...values: unknown[]): unknown => {
        const result = Reflect.apply(StatementSync.prototype[method], statement, values)
        note(this)
        return result
      }
      Object.defineProperty(statement, method, { value })
    }
    return statement
  })
  onTestFinished(() => spy.mockRestore())
  return commits
}

async function open(path: string): Promise<Holdfast> {
  const holdfast = await connect(`sqlite:${path}`)
  onTestFinished(() => holdfast.close())
  return holdfast
}

it("syncs an owned lock's grant, its extension and a grant after a wait", async () => {
  using file = scratch()
  const commits = recordCommits()
  const [first, second] = [await open(file.path), await open(file.path)]
  const [ann, bob] = [first.mutex('a').ownedBy('ann'), second.mutex('a').ownedBy('bob')]
  // A sync covers all earlier commits, so the last one before the reply decides.
  const isSynced = async (call: () => Promise<unknown>): Promise<boolean | undefined> => {
    commits.length = 0
    expect(await call()).not.toBeNull()
    return commits.at(-1)
  }
  await first.mutex('a').run(() => {})
  expect(await isSynced(() => ann.acquire({ ttlMs: 3_600_000 }))).toBe(true)
  expect(await isSynced(() => ann.extend({ ttlMs: 7_200_000 }))).toBe(true)
  const waiting = bob.acquire({ ttlMs: 3_600_000 })
  await until(async () => (await first.inspect('a'))?.waiters.length === 1, { what: 'the waiter' })
  expect(await isSynced(() => ann.release().then(() => waiting))).toBe(true)
})

it('does not sync ordinary locks, even after an owned one', async () => {
  using file = scratch()
  const commits = recordCommits()
  const holdfast = await open(file.path)
  await holdfast.mutex('owned').ownedBy('ann').acquire()
  commits.length = 0
  await holdfast.mutex('a').run((lease) => lease.renew())
  await holdfast.mutex('a').run(() => {})
  await holdfast.mutex('b', { minHoldMs: 60_000 }).run(() => {})
  expect(new Set(commits)).toEqual(new Set([false]))
})
