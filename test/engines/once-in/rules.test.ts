// @module-tag postgresql
// @module-tag mysql
// @module-tag mariadb
import { AsyncLocalStorage } from 'node:async_hooks'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { inspect } from 'node:util'
import { SpanStatusCode } from '@opentelemetry/api'
import { connect, FingerprintError, type Holdfast, LeaseLostError } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { Reports } from '../../support/telemetry.ts'
import { until } from '../../support/until.ts'
import { type Client, DECLINED, debit, decline, describeDatabases, rows } from './support.ts'

const DEADLOCK = { code: 'HOLDFAST_DEADLOCK' }
const HOUR_MS = 3_600_000

const gate = () => Promise.withResolvers<void>()
const failureOf = (call: Promise<unknown>) =>
  call.then(
    () => expect.fail('The call resolved.'),
    (error: Error) => error,
  )

async function openHoldfast(url = 'memory:'): Promise<Holdfast> {
  const holdfast = await connect(url, { namespace: crypto.randomUUID() })
  onTestFinished(() => holdfast.close())
  return holdfast
}

describeDatabases((database) => {
  const { engine, onceIn, forgetResultIn, pruneResultsIn, openShop, untilBlocked } = database

  describe('a call', () => {
    it('runs the work once, with the transaction, and replays its result', async () => {
      const { transaction, pay, ledger } = await openShop()
      const onReplay = vi.fn()
      const work = vi.fn(debit('a'))
      const receipt = await transaction(async (tx) => {
        const first = await onceIn(tx, 'a', work, { onReplay })
        expect(work.mock.calls[0]?.[0]).toBe(tx)
        expect(onReplay).not.toHaveBeenCalled()
        expect(await onceIn(tx, 'a', work)).toBe(first)
        return first
      })
      expect(await pay('a', { onReplay })).toBe(receipt)
      expect(onReplay).toHaveBeenCalledOnce()
      expect(await ledger()).toEqual(['a'])
    })

    it('loses its result with the work if the transaction rolls back', async () => {
      const { transaction, pay, ledger } = await openShop()
      const rolledBack = transaction(async (tx) => {
        await onceIn(tx, 'a', debit('lost'))
        throw DECLINED
      })
      await expect(rolledBack).rejects.toBe(DECLINED)
      await pay('a')
      expect(await ledger()).toEqual(['a'])
    })

    it.each(['commits', 'rolls back'])('waits for a duplicate that %s', async (end) => {
      const { connection, pay, ledger } = await openShop()
      const tx = await connection()
      await tx.query('BEGIN')
      const receipt = await onceIn(tx, 'a', debit('first'))
      const duplicate = pay('a')
      await untilBlocked()
      await pay('b')
      await tx.query(end === 'commits' ? 'COMMIT' : 'ROLLBACK')
      expect((await duplicate) === receipt).toBe(end === 'commits')
      expect(await ledger()).toEqual(end === 'commits' ? ['b', 'first'] : ['a', 'b'])
    })

    it.each(['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])(
      'never repeats work that committed after its snapshot at %s',
      async (level) => {
        const { pool, transaction, pay, ledger } = await openShop()
        await pool.query('CREATE TABLE account (id int)')
        let receipt = ''
        const late = transaction(async (tx) => {
          await tx.query('SELECT * FROM account')
          receipt = await pay('a')
          return await onceIn(tx, 'a', debit('again'))
        }, level)
        const outcome = await late.catch((error) => error.code)
        expect(outcome).toBe(
          engine === 'postgres' && level !== 'READ COMMITTED' ? '40001' : receipt,
        )
        expect(await ledger()).toEqual(['a'])
      },
    )

    it("passes the database's lock timeout through", async () => {
      const { transaction, ledger } = await openShop()
      const [limit, code] =
        engine === 'postgres'
          ? ['SET lock_timeout = 1', '55P03']
          : ['SET innodb_lock_wait_timeout = 1', 'ER_LOCK_WAIT_TIMEOUT']
      await transaction(async (first) => {
        await onceIn(first, 'a', debit('a'))
        const duplicate = transaction(async (tx) => {
          await tx.query(limit)
          await onceIn(tx, 'a', debit('again'))
        })
        await expect(duplicate).rejects.toMatchObject({ code })
      })
      expect(await ledger()).toEqual(['a'])
    })

    it('refuses anything but an open transaction before the work runs', async () => {
      const { pool, connection } = await openShop()
      const work = vi.fn()
      for (const client of [pool, await connection(), {}, undefined]) {
        await expect(onceIn(client as Client, 'a', work)).rejects.toThrow(TypeError)
      }
      expect(work).not.toHaveBeenCalled()
      expect(await rows(pool, 'SELECT * FROM holdfast_result')).toEqual([])
    })

    it('rejects invalid arguments, and leaves the transaction usable', async () => {
      const { transaction, ledger } = await openShop()
      await transaction(async (tx) => {
        const call = (options: unknown) => onceIn(tx, 'a', debit('invalid'), options as never)
        await expect(onceIn(tx, undefined as never, debit('invalid'))).rejects.toThrow(TypeError)
        await expect(onceIn(tx, '', debit('invalid'))).rejects.toThrow(/name/)
        await expect(onceIn(tx, 'a', 1 as never)).rejects.toThrow(TypeError)
        await expect(call(null)).rejects.toThrow(/options/)
        await expect(call({ keepMs: 0 })).rejects.toThrow(/keepMs/)
        await expect(call({ keepMs: '1; --' })).rejects.toThrow(/keepMs/)
        await expect(call({ keep: 1 })).rejects.toThrow(/keepMs/)
        await expect(call({ fingerprint: 1 })).rejects.toThrow(/fingerprint/)
        await expect(call({ onReplay: 1 })).rejects.toThrow(/onReplay/)
        await expect(call({ namespace: 'shop' })).rejects.toThrow(/part of the key/)
        await onceIn(tx, 'a', debit('a'))
      })
      expect(await ledger()).toEqual(['a'])
    })

    it('compares fingerprints, and refuses to replay a key that lacks its ID', async () => {
      const { pay, ledger } = await openShop()
      const receipt = await pay('a', { fingerprint: 'é😀' })
      expect(await pay('a', { fingerprint: 'é😀' })).toBe(receipt)
      await expect(pay('a', { fingerprint: 'other' })).rejects.toThrow(FingerprintError)
      await expect(pay('a')).rejects.toThrow(FingerprintError)
      await pay('order:undefined')
      await expect(pay('order:undefined')).rejects.toThrow(/seems to lack an ID/)
      expect(await ledger()).toEqual(['a', 'order:undefined'])
    })

    it('does not start the snapshot before a later lock, where the database allows it', async () => {
      const { transaction, pay } = await openShop()
      await pay('replayed')
      // These are the default levels. On PostgreSQL, each statement has its own snapshot.
      const seen = await transaction(async (tx) => {
        await onceIn(tx, 'replayed', () => {})
        await onceIn(tx, 'new', () => {})
        await pay('meanwhile')
        return await rows(tx, "SELECT * FROM ledger WHERE entry = 'meanwhile'")
      })
      expect(seen).toHaveLength(1)
    })
  })

  describe('a result', () => {
    it('equals that of once, for the first caller and in a replay', async () => {
      const { transaction } = await openShop()
      const holdfast = await openHoldfast()
      const values = [
        undefined,
        null,
        '',
        '!claim',
        "\0 ' \\ ? $1 😀 \ud800",
        2n ** 70n,
        { id: -1n, amount: 1, text: '1E0', at: new Date(0), gone: undefined, list: [0n] },
        new Response('', { status: 503 }),
        'x'.repeat(1_048_574),
      ]
      for (const [index, value] of values.entries()) {
        const expected = await holdfast.once(`v:${index}`, () => value)
        for (const work of [() => value, expect.unreachable]) {
          const result = await transaction((tx) => onceIn<unknown>(tx, `v:${index}`, work as never))
          expect(result).toStrictEqual(expected)
        }
      }
    })

    it('that cannot be stored undoes the work', async () => {
      const { transaction, pay, ledger } = await openShop()
      const values = [new Map(), 'x'.repeat(1_048_576), (function* () {})()]
      await transaction(async (tx) => {
        for (const value of values) {
          const call = onceIn(tx, 'a', () => debit('undone')(tx).then(() => value))
          await expect(call).rejects.toThrow(TypeError)
          await expect(call).rejects.toThrow(/cannot be stored/)
        }
      })
      await pay('a')
      expect(await ledger()).toEqual(['a'])
    })

    it('that is a failed fetch undoes the work, so that a retry can succeed', async () => {
      const { transaction, ledger } = await openShop()
      const statuses = [503, 402]
      await using server = createServer((_, reply) =>
        reply.writeHead(statuses.shift() ?? 200).end(),
      )
      await once(server.listen(0, '127.0.0.1'), 'listening')
      const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      await transaction(async (tx) => {
        const call = () => onceIn(tx, 'a', () => debit('a')(tx).then(() => fetch(url)))
        await expect(call()).rejects.toThrow(/status 503, so it was undone/)
        const declined = { ok: false, status: 402, statusText: 'Payment Required' }
        expect([await call(), await call()]).toEqual([declined, declined])
      })
      expect(await ledger()).toEqual(['a'])
    })

    it('that JSON empties causes a warning', async () => {
      const { transaction } = await openShop()
      const emit = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
      onTestFinished(() => emit.mockRestore())
      // Each class is reported once per process.
      const name = `Receipt${crypto.randomUUID().slice(0, 8)}`
      const Receipt = Object.defineProperty(class {}, 'name', { value: name })
      await transaction((tx) => onceIn(tx, 'a', () => new Receipt()))
      expect(inspect(emit.mock.calls)).toContain(`contains an object of the class ${name}`)
    })

    it("is in no error, even if the database refuses the result's statement", async () => {
      const { pool, transaction, ledger } = await openShop()
      await pool.query(
        'ALTER TABLE holdfast_result ADD CONSTRAINT short CHECK (length(value) < 99)',
      )
      const secret = 'card'.repeat(50)
      const error = await transaction((tx) =>
        failureOf(onceIn(tx, 'a', () => debit('a')(tx).then(() => secret))),
      )
      expect(error.message).toContain('short')
      const encoded = Buffer.from(`{"value":"${secret}"}`).toString('base64')
      const text = inspect(error, { showHidden: true, depth: 9 })
      expect(text).not.toContain('cardcard')
      expect(text).not.toContain(encoded.slice(0, 24))
      expect(await ledger()).toEqual([])
    })
  })

  describe('failed work', () => {
    it('is undone, and the transaction can record the failure and commit', async () => {
      const { transaction, pay, ledger } = await openShop()
      await transaction(async (tx) => {
        await debit('before')(tx)
        await expect(onceIn(tx, 'a', decline('undone'))).rejects.toBe(DECLINED)
        await expect(onceIn(tx, 'a', () => tx.query('SELECT * FROM absent'))).rejects.toThrow(
          /absent/,
        )
        await debit('recorded')(tx)
      })
      await pay('a')
      expect(await ledger()).toEqual(['a', 'before', 'recorded'])
    })

    it('that rolled the transaction back leaves no result', async () => {
      const { transaction, pay, ledger } = await openShop()
      for (const statements of [['ROLLBACK'], ['ROLLBACK', 'BEGIN']]) {
        const call = transaction((tx) =>
          onceIn(tx, 'a', async () => {
            await debit('undone')(tx)
            for (const sql of statements) await tx.query(sql)
          }),
        )
        await expect(call).rejects.toThrow(TypeError)
      }
      await pay('a')
      expect(await ledger()).toEqual(['a'])
    })

    it('that committed a part blocks its key until it is forgotten', async () => {
      const { transaction, pay, ledger } = await openShop()
      const commitPart = (tx: Client) => debit('part')(tx).then(() => tx.query('COMMIT'))
      const failed = transaction((tx) =>
        onceIn(tx, 'a', () => commitPart(tx).then(() => Promise.reject(DECLINED))),
      )
      await expect(failed).rejects.toBe(DECLINED)
      await expect(pay('a')).rejects.toMatchObject({ code: 'HOLDFAST_RESULT_NOT_STORED' })
      expect(await transaction((tx) => forgetResultIn(tx, 'a'))).toBe(true)
      await pay('a')
      expect(await ledger()).toEqual(['a', 'part'])
    })

    it('that committed and returned is reported, and is not repeated', async () => {
      const { transaction, pay, ledger } = await openShop()
      const call = transaction((tx) =>
        onceIn(tx, 'a', async () => {
          await debit('first')(tx)
          await tx.query('COMMIT')
        }),
      )
      await expect(call).rejects.toThrow(TypeError)
      await expect(pay('a')).resolves.toBeUndefined()
      expect(await ledger()).toEqual(['first'])
    })
  })

  describe('an enclosing lease', () => {
    it.each(['lost', 'closed'])('undoes the work if it is %s', async (end) => {
      const { transaction, ledger } = await openShop()
      const holdfast = await openHoldfast()
      const mutex = holdfast.mutex('m', end === 'lost' ? { maxHoldMs: 20 } : {})
      const done = Promise.withResolvers<[unknown, unknown]>()
      const run = mutex.run(async ({ signal }) => {
        const work = async (tx: Client) => {
          await debit('half')(tx)
          if (end === 'closed') void holdfast.close()
          await until(() => signal.aborted, { what: 'the signal' })
        }
        // The transaction commits, so only the savepoint can undo the work.
        const error = await transaction((tx) => onceIn(tx, 'a', work).catch((reason) => reason))
        done.resolve([error, signal.reason])
      })
      await run.catch(() => {})
      const [error, reason] = await done.promise
      expect(error).toBe(reason)
      expect(error).toBeInstanceOf(end === 'lost' ? LeaseLostError : Error)
      expect(await ledger()).toEqual([])
    })

    it('keeps the work if it is released, or if its callback has ended', async () => {
      const { transaction, pay, ledger } = await openShop()
      const holdfast = await openHoldfast()
      const mutex = holdfast.mutex('m', { abortOnRelease: true })
      await mutex.run((lease) =>
        transaction((tx) => onceIn(tx, 'a', () => lease.release().then(() => debit('a')(tx)))),
      )
      const closed = gate()
      const { task } = await mutex.run(() => ({ task: closed.promise.then(() => pay('b')) }))
      await holdfast.close()
      closed.resolve()
      await task
      expect(await ledger()).toEqual(['a', 'b'])
    })

    it('may have the same name, in the same database', async () => {
      const { pay, ledger } = await openShop()
      const holdfast = await openHoldfast(database.url())
      await holdfast.mutex('a').run(() => pay('a'))
      await holdfast.once('b', () => pay('b'))
      expect(await ledger()).toEqual(['a', 'b'])
    })
  })

  describe('parallel calls in one transaction', () => {
    it('run a repeated key once', async () => {
      const { transaction, ledger } = await openShop()
      const receipts = await transaction((tx) =>
        Promise.all(['a', 'b', 'a'].map((key) => onceIn(tx, key, debit(key)))),
      )
      expect(receipts[2]).toBe(receipts[0])
      expect(await ledger()).toEqual(['a', 'b'])
    })

    it('write nothing after the ROLLBACK that one of them causes', async () => {
      const { transaction, pay, ledger } = await openShop()
      let calls: Promise<string>[] = []
      const batch = transaction((tx) => {
        calls = ['a', 'b', 'c'].map((key) => onceIn(tx, key, (key === 'a' ? decline : debit)(key)))
        return Promise.all(calls)
      })
      await expect(batch).rejects.toBe(DECLINED)
      const outcomes = await Promise.allSettled(calls)
      expect(outcomes.map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled'])
      expect(await ledger()).toEqual([])
      await pay('b')
      expect(await ledger()).toEqual(['b'])
    })

    it("do not undo what another one's caller writes next", async () => {
      const { transaction, ledger } = await openShop()
      await transaction((tx) =>
        Promise.allSettled(
          ['a', 'b', 'c'].map(async (key) => {
            await onceIn(tx, key, (key === 'b' ? decline : debit)(key))
            await debit(`outbox ${key}`)(tx)
          }),
        ),
      )
      expect(await ledger()).toEqual(['a', 'c', 'outbox a', 'outbox c'])
    })

    it('are distinguished from other transactions behind the same proxy', async () => {
      const { transaction, ledger } = await openShop()
      const current = new AsyncLocalStorage<Client>()
      const proxy = new Proxy({} as Client, {
        get(_, name) {
          const member = Reflect.get(current.getStore() as Client, name)
          return typeof member === 'function' ? member.bind(current.getStore()) : member
        },
      })
      const request = (key: string, work: (tx: Client) => Promise<unknown>) =>
        transaction((tx) => current.run(tx, () => onceIn(proxy, key, work)))
      const [started, finished] = [gate(), gate()]
      const first = request('a', async (tx) => {
        started.resolve()
        await finished.promise
        await debit('a')(tx)
      })
      await started.promise
      await request('b', debit('b'))
      finished.resolve()
      await first
      expect(await ledger()).toEqual(['a', 'b'])
    })

    it('take turns even through different objects', async () => {
      const { transaction, ledger } = await openShop()
      await transaction((tx) =>
        Promise.allSettled([
          onceIn(tx, 'a', debit('a')),
          onceIn(new Proxy(tx, {}), 'b', decline('b')),
        ]),
      )
      expect(await ledger()).toEqual(['a'])
    })

    it('do not wait for work that has outlived an earlier transaction of the connection', async () => {
      const { connection, pay, ledger } = await openShop()
      const tx = await connection()
      const [started, hung] = [gate(), gate()]
      await tx.query('BEGIN')
      const late = failureOf(
        onceIn(tx, 'a', () => {
          started.resolve()
          return hung.promise
        }),
      )
      await started.promise
      for (const sql of ['ROLLBACK', 'BEGIN']) await tx.query(sql)
      await onceIn(tx, 'b', debit('b'))
      await tx.query('COMMIT')
      hung.resolve()
      expect(await late).toBeInstanceOf(TypeError)
      await pay('a')
      expect(await ledger()).toEqual(['a', 'b'])
    })

    it("take turns if one starts during another's work", async () => {
      const { transaction, ledger } = await openShop()
      await transaction(async (tx) => {
        const started = gate()
        const first = onceIn(tx, 'a', async () => {
          started.resolve()
          for (let step = 0; step < 20; step++) await debit('undone')(tx)
          throw DECLINED
        })
        await started.promise
        await Promise.all([failureOf(first), onceIn(tx, 'b', debit('b'))])
      })
      expect(await ledger()).toEqual(['b'])
    })

    it.each<[string, (other: Promise<unknown>) => unknown]>([
      ['awaits', async (other) => void (await other)],
      ['returns', (other) => other],
      ['combines', (other) => Promise.all([other, Promise.resolve()])],
      ['ignores the failure of', (other) => other.catch(() => {})],
    ])('fail if the work of one %s another', async (_, use) => {
      const { transaction, ledger } = await openShop()
      await transaction(async (tx) => {
        const earlier = onceIn(tx, 'earlier', debit('earlier'))
        const calls = [
          onceIn(tx, 'a', () => debit('a')(tx).then(() => use(earlier))),
          onceIn(tx, 'b', () => debit('b')(tx).then(() => use(later))),
        ]
        const later: Promise<string> = onceIn(tx, 'later', debit('later'))
        expect(await Promise.all(calls.map(failureOf))).toMatchObject([DEADLOCK, DEADLOCK])
        await Promise.all([earlier, later])
      })
      expect(await ledger()).toEqual(['earlier', 'later'])
    })

    it('let work await a call that has settled, or that has another transaction', async () => {
      const { transaction, ledger } = await openShop()
      await transaction(async (tx) => {
        const settled = onceIn(tx, 'a', debit('a'))
        await settled
        await transaction(async (other) => {
          const started = gate()
          const foreign = onceIn(other, 'b', () => started.promise.then(() => debit('b')(other)))
          await onceIn(tx, 'c', async () => {
            started.resolve()
            await Promise.all([settled, foreign, debit('c')(tx)])
          })
        })
      })
      expect(await ledger()).toEqual(['a', 'b', 'c'])
    })
  })

  describe('nested calls', () => {
    it('are undone alone, or with the enclosing work', async () => {
      const { transaction, pay, ledger } = await openShop()
      await transaction(async (tx) => {
        await onceIn(tx, 'a', async () => {
          await Promise.allSettled([onceIn(tx, 'b', decline('lost')), onceIn(tx, 'c', debit('c'))])
        })
        const outer = onceIn(tx, 'd', () =>
          onceIn(tx, 'e', debit('lost')).then(() => decline('lost')(tx)),
        )
        await expect(outer).rejects.toBe(DECLINED)
      })
      for (const key of ['a', 'b', 'c', 'd', 'e']) await pay(key)
      expect(await ledger()).toEqual(['b', 'c', 'd', 'e'])
    })

    it('refuse the key of an enclosing call', async () => {
      const { transaction } = await openShop()
      const call = transaction((tx) =>
        onceIn(tx, 'a', () => onceIn(tx, 'b', () => onceIn(tx, 'a', debit('a')))),
      )
      await expect(call).rejects.toMatchObject(DEADLOCK)
    })

    it('end before the enclosing work is undone, even if it has stopped waiting', async () => {
      const { transaction, ledger } = await openShop()
      await transaction(async (tx) => {
        const started = Promise.withResolvers<never>()
        let inner!: Promise<unknown>
        const outer = onceIn(tx, 'a', () => {
          inner = onceIn(tx, 'b', async () => {
            started.reject(DECLINED)
            for (let step = 0; step < 5; step++) await debit('b')(tx)
          })
          return Promise.all([inner, started.promise])
        })
        await expect(outer).rejects.toBe(DECLINED)
        await inner.catch(() => {})
      })
      expect(await ledger()).toEqual([])
    })

    it('do not undo the result of enclosing work that never awaited them', async () => {
      const { transaction, pay, ledger } = await openShop()
      await transaction(async (tx) => {
        let inner!: Promise<unknown>
        await onceIn(tx, 'a', async () => {
          await debit('a')(tx)
          inner = failureOf(onceIn(tx, 'b', decline('b')))
        })
        expect(await inner).toBe(DECLINED)
      })
      await pay('a')
      expect(await ledger()).toEqual(['a'])
    })
  })

  describe('the table', () => {
    it('has a hash and Base64, so that no collation merges keys', async () => {
      const { pool, transaction } = await openShop()
      const keys = ['e', 'E', 'é', 'e ']
      for (const key of keys) {
        expect(await transaction((tx) => onceIn(tx, key, () => key))).toBe(key)
      }
      // Results have no expiry by default, so even a late redelivery is replayed.
      expect(await rows(pool, 'SELECT * FROM holdfast_result')).toEqual(
        expect.arrayContaining(
          keys.map((key) => ({
            id: createHash('sha256').update(key).digest('hex'),
            value: Buffer.from(JSON.stringify({ value: key })).toString('base64'),
            expires_at: null,
          })),
        ),
      )
    })

    it("expires a result by the database's clock, without pruning", async () => {
      const { pool, pay, expire, ledger } = await openShop()
      const start = Date.now()
      const clock = vi.spyOn(Date, 'now').mockReturnValue(start + 24 * HOUR_MS)
      const receipt = await pay('a', { keepMs: HOUR_MS }).finally(() => clock.mockRestore())
      const [row] = await rows(pool, 'SELECT expires_at FROM holdfast_result')
      const storedAt = Number(row?.['expires_at']) - HOUR_MS
      expect(Math.abs(storedAt - start)).toBeLessThan(HOUR_MS / 2)
      expect(await pay('a')).toBe(receipt)
      await expire()
      const second = await pay('a', { fingerprint: 'new' })
      await expire()
      expect(await pay('a', { fingerprint: 'new' })).toBe(second)
      expect(await ledger()).toEqual(['a', 'a'])
    })

    it('lets two transactions reuse different expired keys at once', async () => {
      const { transaction, pay, expire, ledger } = await openShop()
      for (const key of ['a', 'b']) await pay(key, { keepMs: HOUR_MS })
      await expire()
      await transaction(async (tx) => {
        await onceIn(tx, 'c', debit('c'))
        await pay('a')
        await onceIn(tx, 'b', debit('b'))
        await pay('d')
      })
      expect(await ledger()).toEqual(['a', 'a', 'b', 'b', 'c', 'd'])
    })

    it('is pruned by up to 1,000 expired rows, except locked ones', async () => {
      const { pool, transaction, pay, expire, ledger } = await openShop()
      const prune = () => transaction(pruneResultsIn)
      await pay('reused', { keepMs: HOUR_MS })
      await expire()
      await pay('forever')
      await pay('live', { keepMs: HOUR_MS })
      await transaction(async (tx) => {
        await onceIn(tx, 'reused', debit('reused'))
        expect(await prune()).toBe(0)
      })
      const expired = Array.from({ length: 1001 }, (_, id) => `('${id}', 'e30=', 1)`)
      await pool.query(`INSERT INTO holdfast_result VALUES ${expired.join()}`)
      for (const key of ['forever', 'live', 'reused', 'new']) await pay(key)
      expect([await prune(), await prune(), await prune()]).toEqual([1000, 1, 0])
      expect(await rows(pool, 'SELECT id FROM holdfast_result')).toHaveLength(4)
      expect(await ledger()).toEqual(['forever', 'live', 'new', 'reused', 'reused'])
    })

    it('forgets a result only if that transaction commits', async () => {
      const { transaction, pay, expire, ledger } = await openShop()
      const forget = (key: string) => transaction((tx) => forgetResultIn(tx, key))
      const receipt = await pay('a')
      const rolledBack = transaction((tx) => forgetResultIn(tx, 'a').then(() => decline('a')(tx)))
      await expect(rolledBack).rejects.toBe(DECLINED)
      expect(await pay('a')).toBe(receipt)
      expect([await forget('a'), await forget('a')]).toEqual([true, false])
      await pay('a', { keepMs: HOUR_MS })
      await expire()
      expect(await forget('a')).toBe(false)
      expect(await ledger()).toEqual(['a', 'a'])
    })

    it("is each tenant's own, in a schema or database", async () => {
      const [ann, bob] = [await openShop(), await openShop()]
      expect(await ann.pay('a')).not.toBe(await bob.pay('a'))
      expect([await ann.ledger(), await bob.ledger()]).toEqual([['a'], ['a']])
    })
  })

  it('takes over from once, which stays around the transaction meanwhile', async () => {
    const { transaction, pay, ledger } = await openShop()
    const holdfast = await openHoldfast()
    const old = (key: string) => holdfast.once(key, () => transaction(debit(key)))
    const moving = (key: string) => holdfast.once(key, () => pay(key))
    expect(await old('a')).toBe(await moving('a'))
    const receipt = await moving('b')
    expect([await old('b'), await pay('b')]).toEqual([receipt, receipt])
    expect(await ledger()).toEqual(['a', 'b'])
  })

  it('applies a job once if it fails after its commit, and is retried', async () => {
    const { pay, ledger } = await openShop()
    const holdfast = await openHoldfast()
    const retried = Promise.withResolvers<string>()
    const options = { everyMs: 1000, retries: 3, retryDelayMs: 10, onError() {} }
    schedule(holdfast, 'bill', options, async ({ tick, attempt }) => {
      const key = `bill:${tick.toISOString()}`
      await pay(key)
      if (attempt === 1) throw DECLINED
      retried.resolve(key)
    })
    const key = await retried.promise
    await holdfast.close()
    expect((await ledger()).filter((entry) => entry === key)).toEqual([key])
  })

  describe('telemetry', () => {
    function startTelemetry(...options: ConstructorParameters<typeof Reports>): Reports {
      const reports = new Reports(...options)
      onTestFinished(() => reports.stop())
      return reports
    }

    it('has a span and durations for each outcome, without keys or results', async () => {
      const { transaction, pay } = await openShop()
      const reports = startTelemetry()
      const receipt = await pay('secret')
      await pay('secret')
      await failureOf(pay('secret', { fingerprint: 'secret' }))
      await failureOf(transaction((tx) => onceIn(tx, 'secret:2', decline('a'))))
      const common = { 'holdfast.engine': engine, 'holdfast.lock.kind': 'once-in' }
      const wait = (outcome: string) => ({ ...common, 'holdfast.acquire.outcome': outcome })
      const hold = (outcome: string) => ({ ...common, 'holdfast.hold.outcome': outcome })
      const failed = { ...wait('failed'), 'error.type': new FingerprintError('a').code }
      const waited = { 'holdfast.wait.duration': expect.any(Number) }
      const spans = reports.spans.map(({ name, status, attributes }) => [
        name,
        status.code,
        attributes,
      ])
      expect(spans).toEqual([
        ['onceIn', SpanStatusCode.UNSET, { ...wait('granted'), ...hold('stored'), ...waited }],
        ['onceIn', SpanStatusCode.UNSET, { ...wait('replayed'), ...waited }],
        ['onceIn', SpanStatusCode.ERROR, { ...failed, ...waited }],
        ['onceIn', SpanStatusCode.UNSET, { ...wait('granted'), ...hold('undone'), ...waited }],
      ])
      const series = (attributes: object, count: number) => ({
        attributes,
        value: { count, sum: expect.any(Number) },
      })
      expect(await reports.series('holdfast.wait.duration')).toEqual([
        series(wait('granted'), 2),
        series(wait('replayed'), 1),
        series(failed, 1),
      ])
      expect(await reports.series('holdfast.hold.duration')).toEqual([
        series(hold('stored'), 1),
        series(hold('undone'), 1),
      ])
      const recorded = JSON.stringify(reports.spans.map(({ events, status }) => [events, status]))
      expect(recorded).not.toMatch(new RegExp(`secret|${receipt}`))
    })

    it('applies lockName to the key, and ends an open span when it is stopped', async () => {
      const { transaction } = await openShop()
      const reports = startTelemetry({ lockName: (name) => name.split(':')[0] })
      await transaction((tx) => onceIn(tx, 'payment:ann', () => reports.end()))
      expect(reports.span('onceIn').attributes['holdfast.lock.name']).toBe('payment')
    })
  })
})
