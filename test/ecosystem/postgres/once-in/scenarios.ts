import { AsyncLocalStorage } from 'node:async_hooks'
import { inspect } from 'node:util'
import {
  forgetResultIn,
  onceIn,
  onceInSchema,
  type PostgresClient,
  pruneResultsIn,
} from 'holdfast/postgres'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { fullIf } from '../../../support/repeats.ts'
import {
  type RunningPgBouncer,
  type RunningPostgres,
  startPgBouncer,
  startPostgres,
} from '../../../support/servers/postgres.ts'
import { until } from '../../../support/until.ts'
import { startWire } from './wire.ts'

/** A client, used the way its users would. */
export interface Opened<Transaction extends PostgresClient = PostgresClient> {
  /** What a user could pass instead of a transaction. */
  readonly pool: unknown
  transaction(work: (transaction: Transaction) => Promise<unknown>): PromiseLike<unknown>
  execute(transaction: Transaction, text: string): PromiseLike<unknown>
  close(): PromiseLike<unknown>
}

export interface Library {
  open(url: string): Promise<Opened> | Opened
  /** What `onceIn` adds to a transaction. */
  readonly roundTrips: { readonly first: number; readonly replay: number }
}

/** Infers the type of the transaction, which `onceIn` must accept. */
export function opened<Transaction extends PostgresClient>(client: Opened<Transaction>): Opened {
  return client
}

/** The ledger has no unique column. */
export const TABLES: string = `${onceInSchema()};
  CREATE TABLE ledger (entry text CHECK (entry <> 'declined'))`

type Rows = (text: string) => Promise<{ rows: unknown[] }>

/** Declares the tests that need only one connection. `query` runs outside the client's transactions. */
export function itRunsOnce(client: () => Opened, query: Rows): void {
  const transaction: Opened['transaction'] = async (work) => await client().transaction(work)
  const debit = (entry: string) => async (inner: PostgresClient) => {
    await client().execute(inner, `INSERT INTO ledger VALUES ('${entry}')`)
    return { entry, text: "O'Brien's $1 ? \\ €" }
  }
  const takeLedger = async () =>
    (await query('DELETE FROM ledger RETURNING entry')).rows
      .map((row) => (row as { entry: string }).entry)
      .toSorted()
  const pay = (key: string) => transaction((one) => onceIn(one, key, debit(key)))

  it('replays a result, also for parallel duplicates', async () => {
    const receipts = await Promise.all([pay('paid'), pay('paid'), pay('paid')])
    receipts.push(await pay('paid'))
    expect(receipts).toEqual(Array(4).fill({ entry: 'paid', text: "O'Brien's $1 ? \\ €" }))
    expect(await takeLedger()).toEqual(['paid'])
  })

  it('runs again after a rollback', async () => {
    const failing = transaction(async (one) => {
      await onceIn(one, 'undone', debit('lost'))
      throw new Error('later failure')
    })
    await expect(failing).rejects.toThrow('later failure')
    await pay('undone')
    expect(await takeLedger()).toEqual(['undone'])
  })

  it('undoes failed work and keeps the transaction', async () => {
    await transaction(async (one) => {
      await debit('before')(one)
      for (const fail of [debit('declined'), () => Promise.reject(new Error('declined'))]) {
        const failing = onceIn(one, 'retried', async (inner) => {
          await debit('partial')(inner)
          await fail(inner)
        })
        await expect(failing).rejects.toThrow(/declined|ledger_entry_check/)
      }
      await debit('after')(one)
    })
    await pay('retried')
    expect(await takeLedger()).toEqual(['after', 'before', 'retried'])
  })

  it('nests, and undoes only the inner call that fails', async () => {
    await transaction((one) =>
      onceIn(one, 'outer', async (inner) => {
        await debit('outer')(inner)
        await onceIn(inner, 'inner', debit('inner'))
        await expect(onceIn(inner, 'bad', debit('declined'))).rejects.toThrow(/declined|_check/)
        await expect(onceIn(one, 'outer', debit('again'))).rejects.toMatchObject({
          code: 'HOLDFAST_DEADLOCK',
        })
      }),
    )
    await pay('inner')
    expect(await takeLedger()).toEqual(['inner', 'outer'])
  })

  it('lets parallel calls of one transaction take turns', async () => {
    await transaction((one) =>
      Promise.allSettled(['a', 'declined', 'b', 'a'].map((key) => onceIn(one, key, debit(key)))),
    )
    expect(await takeLedger()).toEqual(['a', 'b'])
  })

  it('forgets, expires and prunes results', async () => {
    await pay('forgotten')
    expect(await transaction((one) => forgetResultIn(one, 'forgotten'))).toBe(true)
    await pay('forgotten')
    for (const key of ['expired', 'pruned']) {
      await transaction((one) => onceIn(one, key, debit(key), { keepMs: 3_600_000 }))
    }
    await query('UPDATE holdfast_result SET expires_at = expires_at - 3600001')
    await pay('expired')
    expect(await transaction((one) => pruneResultsIn(one))).toBe(1)
    expect(await takeLedger()).toEqual(['expired', 'expired', 'forgotten', 'forgotten', 'pruned'])
  })

  it('refuses a pool before the work runs', async () => {
    const refused = onceIn(client().pool as PostgresClient, 'pool', debit('on the pool'))
    await expect(refused).rejects.toMatchObject({
      name: 'TypeError',
      message: expect.stringMatching(/not a pool|db\.transaction\(\)/),
    })
    await pay('pool')
    expect(await takeLedger()).toEqual(['pool'])
  })

  it('shows the statement that creates a missing table', async () => {
    await query('DROP TABLE holdfast_result')
    const error = (await pay('first').then(undefined, (thrown: unknown) => thrown)) as Error
    expect(error).toBeInstanceOf(TypeError)
    expect(error.message).toContain(onceInSchema())
    await query(error.message.slice(error.message.indexOf('DO $')))
    await pay('first')
    expect(await takeLedger()).toEqual(['first'])
  })

  it('keeps the result out of the error of a failed write', async () => {
    await query(
      `ALTER TABLE holdfast_result ADD CONSTRAINT refuse CHECK (length(value) < 99) NOT VALID`,
    )
    const error = await transaction((one) => onceIn(one, 'hidden', () => 'secret'.repeat(30))).then(
      undefined,
      (thrown: unknown) => thrown,
    )
    await query('ALTER TABLE holdfast_result DROP CONSTRAINT refuse')
    const text = inspect(error, { depth: 10, showHidden: true, maxStringLength: null })
    expect(text).toContain('violates check constraint')
    expect(text).not.toMatch(SECRET)
  })
}

/** The repeated word, as text and at each alignment of Base64. */
const SECRET = /secretsecret|c2VjcmV0|ZWNyZXRz|Y3JldHNl/

/** Declares every test for each library, on a server and behind PgBouncer. */
export function describeLibraries(libraries: Readonly<Record<string, Library>>): void {
  let server: RunningPostgres
  let pooler: RunningPgBouncer
  let owner: pg.Client
  beforeAll(async () => {
    // The log has the text of every statement, without its parameters.
    server = await startPostgres({ settings: ['log_statement=all', 'log_parameter_max_length=0'] })
    pooler = await startPgBouncer(server)
    owner = await new pg.Client(server.url).connect()
  })
  afterAll(async () => {
    await owner.end()
    await pooler[Symbol.asyncDispose]()
    await server[Symbol.asyncDispose]()
  })

  for (const [name, library] of Object.entries(libraries)) {
    for (const isPooled of [false, true]) {
      const title = `onceIn with ${name}${isPooled ? ' behind PgBouncer' : ''}`
      describe(title, fullIf(isPooled && name !== 'pg'), () => {
        let client: Opened
        beforeAll(async () => {
          await owner.query(`DROP TABLE IF EXISTS ledger, holdfast_result; ${TABLES}`)
          client = await library.open(isPooled ? pooler.url : server.url)
        })
        afterAll(() => client.close())

        itRunsOnce(
          () => client,
          (text) => owner.query(text),
        )

        it.each(['commits', 'rolls back'])('waits for a duplicate that %s', async (end) => {
          let second: PromiseLike<unknown> | undefined
          const first = client.transaction(async (one) => {
            await onceIn(one, end, () => 'first')
            second = Promise.resolve(outside(() => onceInOwnTransaction(client, end)))
            await until(
              async () => (await owner.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount,
              { what: 'the duplicate' },
            )
            if (end === 'rolls back') throw new Error(end)
          })
          await Promise.allSettled([first])
          expect(await second).toBe(end === 'commits' ? 'first' : 'second')
        })

        if (isPooled) return
        it('takes a fixed number of round trips, and sends the result as a parameter', async () => {
          using wire = await startWire(server.url)
          const counted = await library.open(wire.url)
          const call = (key: string) =>
            counted.transaction((one) =>
              wire.roundTrips(() => onceIn(one, key, () => 'secret'.repeat(9))),
            )
          try {
            await call('warm-up')
            const logged = server.log().length
            const [first, replay] = [await call('counted'), await call('counted')]
            expect({ first, replay }).toEqual(library.roundTrips)
            await until(() => server.log().slice(logged).includes('DO UPDATE'), { what: 'the log' })
            expect(server.log().slice(logged)).not.toMatch(SECRET)
          } finally {
            await counted.close()
          }
        })
      })
    }
  }
}

/** Leaves the transaction that middleware keeps in the asynchronous context. */
const outside = AsyncLocalStorage.snapshot()

function onceInOwnTransaction(client: Opened, key: string): PromiseLike<unknown> {
  return client.transaction((one) => onceIn(one, key, () => 'second'))
}
