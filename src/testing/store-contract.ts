import { strict as assert } from 'node:assert'
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type {
  Append,
  Compaction,
  LockLog,
  LogEntry,
  LogPosition,
  LogStore,
} from '../engines/kit/store.ts'
import { freshName } from './contract/steps.ts'
import type { TestRunner } from './contract/suite.ts'

/** Options for `storeContract`. */
export interface StoreContractOptions extends TestRunner {
  /** The store's name in test titles. */
  readonly name: string
  /** Creates a store on the same database each time. The suite connects and closes it. */
  readonly open: () => LogStore | Promise<LogStore>
  /** How long to wait for `names`, or for an expired log to be deleted. Default: 15000. */
  readonly timeoutMs?: number | undefined
}

/** Too long for a 32-bit integer, like the retention of some results. */
const KEEP_MS = 30 * 86_400_000
const TEXT = ` ' " \\ $1 ? é🔒 `
const { signal } = new AbortController()

/**
 * Declares the tests that every `LogStore` must pass, in real time. They cover what
 * `engineContract` cannot observe through an engine, such as compaction and retention, so run both.
 *
 * @example
 * ```ts
 * storeContract({ name: 'example', describe, it, open: () => logStore(url) })
 * ```
 */
export function storeContract(options: StoreContractOptions): void {
  const { describe, it, open, timeoutMs = 15_000 } = options
  type Body = (store: LogStore, other: LogStore, name: string) => Promise<void>

  async function withStore(body: (store: LogStore) => Promise<void>): Promise<void> {
    const store = await open()
    try {
      await store.connect?.(signal)
      await body(store)
    } finally {
      await store.close()
    }
  }
  const test = (title: string, body: Body): unknown =>
    it(title, () => withStore((store) => withStore((other) => body(store, other, freshName()))))

  async function until(problem: string, condition: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + timeoutMs
    while (!(await condition())) {
      assert.ok(performance.now() < deadline, `${problem} after ${timeoutMs} ms`)
      await sleep(50)
    }
  }

  describe(`store contract of ${options.name}`, () => {
    test("stores a request unchanged, with the server's time", async (store, other, name) => {
      const before = await other.read([name], true, signal)
      assert.equal(before.logs.size, 0)
      const request = randomUUID() + randomUUID() + TEXT.repeat(8000)
      const log = await append(store, name, { request })
      assert.deepEqual([log.snapshot, log.entries.map((one) => one.request)], [null, [request]])
      assert.deepEqual(await read(other, name), log)
      const { timeUs } = log.entries[0] as LogEntry
      const after = await other.read([name], true, signal)
      assert.ok(Number.isSafeInteger(timeUs) && timeUs > 1e15, 'timeUs is not in microseconds')
      assert.ok(Number(before.timeUs) <= timeUs && timeUs <= Number(after.timeUs), 'wrong timeUs')
    })

    test('puts concurrent appends in one order', async (store, other, name) => {
      const replies: LockLog[] = []
      for (let round = 0; round < 10; round++) {
        replies.push(...(await Promise.all([append(store, name), append(other, name)])))
      }
      const all = (await read(store, name))?.entries
      assert.equal(all?.length, 20)
      for (const { entries } of replies) assert.deepEqual(entries, all.slice(0, entries.length))
    })

    test('compacts the given entries, and keeps later ones', async (store, other, name) => {
      for (const snapshot of [TEXT.repeat(8000), TEXT]) {
        await append(store, name)
        const { entries } = await append(store, name)
        const later = (await append(other, name)).entries.slice(entries.length)
        await store.compact(name, entries, snapshot, signal)
        const log = await append(store, name)
        assert.deepEqual([log.snapshot, log.entries.slice(0, -1)], [snapshot, later])
        assert.deepEqual(await read(other, name), log)
      }
    })

    test('ignores a compaction of entries that are gone', async (store, other, name) => {
      const { entries } = await append(store, name)
      await store.compact(name, entries, 'first', signal)
      const current = await append(store, name)
      await other.compact(name, entries, 'stale', signal)
      const log = await append(other, name)
      assert.deepEqual([log.snapshot, log.entries.slice(0, -1)], ['first', current.entries])
      await other.compact(`${name}:missing`, entries, 'stale', signal)
      assert.equal((await append(other, `${name}:missing`)).snapshot, null)
    })

    test('loses no append during a compaction', async (store, other, name) => {
      let log = await append(store, name)
      for (let round = 1; round <= 10; round++) {
        const compacted = store.compact(name, log.entries, `round ${round}`, signal)
        const [, { entries }] = await Promise.all([compacted, append(other, name)])
        log = await append(store, name)
        assert.deepEqual(log.entries.slice(0, -1), entries.slice(-1))
      }
    })

    test('omits only the part of a log up to a position that it has', async (store, other, name) => {
      const check = async (after: LogPosition, omitted?: number): Promise<void> => {
        const request = newRequest()
        const appended = await store.append({ name, request, ...lasting(KEEP_MS), after }, signal)
        const { logs } = await store.read([name], true, signal, new Map([[name, after]]))
        const whole = (await read(other, name)) as LockLog
        for (const log of [appended, logs.get(name) as LockLog]) {
          assert.equal(log.omittedEntries, store.acceptsPositions ? omitted : undefined)
          assert.deepEqual(plain(log).entries, whole.entries.slice(log.omittedEntries))
          const length = log.omittedEntries === undefined ? undefined : 100
          assert.equal(log.snapshot?.slice(0, length), whole.snapshot?.slice(0, length))
        }
      }
      for (let count = 0; count < 2; count++) await append(store, name)
      const { entries } = await append(store, name)
      const last = entries[2] as LogEntry
      const entry = { ...last, request: last.request.slice(0, 40) }
      const mark = '{"after":"3"'
      const compactOne = (index: number, start: string): Promise<void> =>
        other.compact(name, entries.slice(index, index + 1), start.padEnd(200) + TEXT, signal)
      await check({ mark, entry }, 3)
      await check({ mark, entry: { ...entry, timeUs: entry.timeUs + 1000 } })
      await check({ mark })
      await compactOne(0, '{"version":1')
      await check({ mark, entry })
      await compactOne(1, '{"after":"2"')
      await check({ mark, entry }, 1)
      await compactOne(2, mark)
      await check({ mark, entry }, 0)
      await check({ mark: '{"after":"2"' })
    })

    test('gives the same results with shared calls as with single ones', async (store, other, name) => {
      const names = Array.from({ length: 32 }, (_, index) => `${name}${TEXT}${32 - index}`)
      const first: Compaction[] = []
      for (const round of [1, 2, 3]) {
        const appends = names.map((one) => ({
          name: one,
          request: newRequest(),
          ...lasting(KEEP_MS),
        }))
        const logs = await store.appendMany?.(appends, signal)
        for (const [index, one] of appends.entries()) {
          const log = plain(logs?.[index] ?? (await store.append(one, signal)))
          assert.deepEqual(log, await read(other, one.name))
          assert.deepEqual(log.entries.map(({ request }) => request).slice(round === 3 ? 1 : 0), [
            one.request,
          ])
          assert.equal(log.snapshot, round === 1 ? null : one.name)
          if (round === 1) first.push({ name: one.name, entries: log.entries, snapshot: one.name })
        }
        const all = round === 1 ? first : first.map((one) => ({ ...one, snapshot: 'stale' }))
        if (store.compactMany) await store.compactMany(all, signal)
        else for (const one of all) await store.compact(one.name, one.entries, one.snapshot, signal)
      }
    })

    test('compares and lists names byte for byte', async (store, other, name) => {
      const prefix = `${name}%_.`
      const names = ['a', 'A', 'a ', '\u00e1', 'a\u0301', '🔒'].map((end) => prefix + end)
      for (const one of [`${name}abc`, ...names]) {
        assert.equal((await append(store, one)).entries.length, 1, `"${one}" shares a log`)
        // This must not end the listing that the first append asked for.
        await append(store, one, { listMs: { lock: 0, result: 0, job: 0 } })
      }
      for (const listing of ['lock', 'result', 'job'] as const) {
        const page = (after: string, limit: number): Promise<readonly string[]> =>
          other.names({ listing, prefix, after, limit }, signal)
        await until(`a ${listing} is not listed`, async () => (await page('', 9)).length >= 6)
        const first = await page('', 4)
        assert.equal(first.length, 4)
        assert.deepEqual([...first, ...(await page(first[3] as string, 4))].sort(), names.sort())
      }
      const { logs } = await other.read([prefix, ...names], false, signal)
      assert.ok([...logs.keys()].every((one) => names.includes(one)))
    })

    test('keeps a log for its longest keepMs, and then deletes it', async (store, other, name) => {
      const [shortened, extended, expired] = [`${name}:a`, `${name}:b`, `${name}:c`]
      await append(store, shortened)
      const log = await append(store, shortened, lasting(1))
      await store.compact(shortened, log.entries, 'kept', signal)
      await append(store, extended, lasting(1))
      await append(store, extended)
      // This log expires last, so its deletion shows that the others have had their turn.
      const { entries } = await append(store, expired, lasting(200))
      await store.compact(expired, entries, 'old', signal)
      await until('an expired log still exists', async () => {
        while (await other.prune?.(signal)) await sleep(10)
        return (await read(other, expired)) === undefined
      })
      assert.ok(await read(other, shortened), 'a later call shortened keepMs')
      assert.ok(await read(other, extended), 'a later append did not extend keepMs')
      assert.equal((await append(store, expired)).snapshot, null, 'a snapshot outlived its log')
    })
  })
}

function newRequest(): string {
  return randomUUID() + randomUUID() + TEXT
}

function lasting(ms: number): Pick<Append, 'keepMs' | 'listMs'> {
  return { keepMs: ms, listMs: { lock: ms, result: ms, job: ms } }
}

async function append(store: LogStore, name: string, given?: Partial<Append>): Promise<LockLog> {
  const request = given?.request ?? newRequest()
  const log = plain(await store.append({ name, request, ...lasting(KEEP_MS), ...given }, signal))
  const isLogged = log.entries.some((entry) => entry.request === request)
  assert.ok(isLogged, 'append did not return its entry')
  return log
}

async function read(store: LogStore, name: string): Promise<LockLog | undefined> {
  const log = (await store.read([name], true, signal)).logs.get(name)
  return log && plain(log)
}

/** A store may return its rows, with more columns. Entries go back to `compact` unchanged. */
function plain({ snapshot, entries }: LockLog): LockLog {
  return { snapshot, entries: [...entries] }
}
