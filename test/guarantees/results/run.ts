import { setTimeout as wait } from 'node:timers/promises'
import type { Holdfast } from 'holdfast'
import { expect } from 'vitest'
import type { Worker } from '../../support/processes/workers.ts'
import { until } from '../../support/until.ts'
import type { Database } from './database.ts'
import type { Plan, Role } from './plan.ts'
import type { Outcome, Service } from './service.ts'

/** The first value of a limit that has to pass. It doubles whenever the machine is too slow. */
const SHORT_MS = 1000

/** Longer than the test, so that such a lease is not even renewed. */
const LONG_MS = 3_600_000

const waitFor = <T>(what: string, condition: () => T | Promise<T>) =>
  until(condition, { what, timeoutMs: 120_000, everyMs: 25 })

/** A first request that has reached the step of its fault. */
interface Paused {
  readonly plan: Plan
  readonly key: string
  readonly worker: Worker
  readonly limitMs: number
  readonly outcome: Promise<Outcome>
  readonly resume: () => Promise<unknown>
}

/** Injects the planned faults, and compares every result with the application's tables. */
export class Run {
  /** The results that lacked their effect, or that differed between callers, by key. */
  readonly falseResults = new Map<string, string>()
  /** How often each fault, step and consequence was observed. */
  readonly counts: Record<string, number> = {}
  readonly #plans = new Map<string, Plan>()
  readonly #results = new Map<string, string>()
  readonly #database: Database
  readonly #service: Service
  readonly #operator: Holdfast
  #requests = 0

  constructor(database: Database, service: Service, operator: Holdfast) {
    this.#database = database
    this.#service = service
    this.#operator = operator
  }

  async round(plans: readonly Plan[]): Promise<void> {
    await this.#service.rotate()
    const requests = await Promise.all(plans.map((plan) => this.#start(plan)))
    const duplicates = requests.flatMap(({ plan, key }) =>
      plan.duplicates.map((role) => this.#retry(plan, key, role)),
    )
    const frozen = requests.filter(({ plan }) => plan.fault === 'freeze')
    await Promise.all([
      ...duplicates,
      ...requests.map((request) => this.#finish(request)),
      wait(plans[0]?.delayMs).then(() => this.#service.killAndReplace()),
      this.#freeze(frozen),
    ])
  }

  /** Replays every key once more, and returns those that were not charged exactly once. */
  async wrongCharges(): Promise<string[]> {
    const wrong: string[] = []
    for (const [key, plan] of this.#plans) {
      await this.#check(plan, key, await this.#operator.once(key, () => 'no stored result'))
      const { payments, debits } = await this.#effect(key)
      if (payments === plan.items && debits === plan.items) continue
      wrong.push(`${describe(plan, key)}: ${payments} payments and ${debits} debits`)
    }
    return wrong
  }

  /** Whether the key's first request can return without knowing that its lease has ended. */
  mayReturnBeforeCommit(key: string): boolean {
    const plan = this.#plans.get(key)
    return plan?.shape === 'enclosed payment' && plan.fault === 'unnoticed release'
  }

  /** Uses a new key if a limit passes before the request reaches its step. Both are checked. */
  async #start(plan: Plan): Promise<Paused> {
    const { shape, items, fault, item, step } = plan
    const worker = await this.#service.worker(plan.role)
    for (let limitMs = SHORT_MS; limitMs < 200_000; limitMs *= 2) {
      const key = `${plan.name}-${limitMs}`
      this.#plans.set(key, plan)
      this.#count('keys')
      await this.#database.query(`INSERT INTO accounts VALUES ('${key}', 0)`)
      const outcome = this.#pay(plan, key, worker, {
        shape,
        items,
        pause: { item, step: step === 'blocked' ? 'inserted' : step },
        declinedItem: fault === 'rollback' ? item : undefined,
        limits: {
          ttlMs: fault === 'kill' || fault === 'freeze' ? limitMs : LONG_MS,
          maxHoldMs: fault === 'maxHoldMs' ? limitMs : undefined,
          timeoutMs: limitMs,
        },
      })
      const pausing = worker.waitForMessage(`paused ${key}`).then(() => true)
      if (await Promise.race([pausing, outcome.then(() => false)])) {
        const resume = () => worker.call('resume', { key })
        const paused = { plan, key, worker, limitMs, outcome, resume }
        return step === 'blocked' ? { ...paused, resume: await this.#block(paused) } : paused
      }
      await this.#retry(plan, key, plan.role)
    }
    throw new Error(`${describe(plan, plan.name)} never reached its step`)
  }

  /** Lets the debit run into a row lock. Returns the function that releases the row. */
  async #block({ key, resume }: Paused): Promise<() => Promise<void>> {
    const connection = await this.#database.checkOut()
    await connection.query('BEGIN')
    await connection.query(`SELECT id FROM accounts WHERE id = '${key}' FOR UPDATE`)
    await resume()
    const debit = `SELECT 1 FROM (${this.#database.activity}) AS activity
      WHERE statement LIKE 'UPDATE accounts %''${key}'''`
    await waitFor(`the debit of ${key}`, async () => (await this.#database.query(debit)).length)
    return async () => {
      await connection.query('ROLLBACK')
      connection.release()
    }
  }

  /** Stops the process for longer than the TTL of its requests. */
  async #freeze(requests: readonly Paused[]): Promise<void> {
    const { child } = await this.#service.worker('frozen')
    await wait(requests[0]?.plan.delayMs)
    child.kill('SIGSTOP')
    await wait(Math.max(...requests.map(({ limitMs }) => limitMs)) + 200)
    child.kill('SIGCONT')
  }

  async #finish(request: Paused): Promise<void> {
    const { plan, key } = request
    await wait(plan.delayMs)
    await this.#inject(request)
    const { result, error, returned } = await request.outcome
    this.#count(plan.fault)
    this.#count(plan.step)
    if ((result ?? returned)?.endsWith('stopped early'))
      this.#count(`early stop of a ${plan.shape}`)
    if (plan.shape === 'enclosed payment' && returned) this.#count('late return in a transaction')
    if (error !== undefined) this.#count('retries')
    await this.#retry(plan, key, plan.retry)
    if (this.#results.get(key) === returned) this.#count('results stored in the background')
  }

  /** Ends the request with its fault, and asserts that the fault took effect. */
  async #inject({ plan, key, worker, outcome, resume }: Paused): Promise<void> {
    const what = describe(plan, key)
    const forceRelease = async () =>
      expect((await this.#operator.forceRelease(key)).broken, what).toHaveLength(1)
    const resumeAfterLoss = async (reason: RegExp) => {
      expect(await worker.call('loss', { key }), what).toMatch(reason)
      await resume()
    }
    switch (plan.fault) {
      case 'kill':
        expect(await outcome, what).toEqual({ error: 'killed' })
        if (plan.step === 'blocked') await resume()
        return
      case 'freeze':
        // The reply to a late renewal can arrive before the timer fires.
        return await resumeAfterLoss(/expired|refused/)
      case 'maxHoldMs':
        return await resumeAfterLoss(/overdue/)
      case 'forced release':
        await forceRelease()
        await worker.call('renew', { key })
        return await resumeAfterLoss(/refused/)
      case 'rollback':
        await resume()
        return expect(await outcome, what).toEqual({ error: 'declined' })
      case 'unnoticed release':
        await forceRelease()
        await resume()
        return
      case 'takeover': {
        await forceRelease()
        const lease = await this.#operator.mutex(key).acquire({ ttlMs: LONG_MS })
        await resume()
        expect((await outcome).error, what).toBe('HOLDFAST_LEASE_LOST')
        await lease.release()
        await waitFor(`the result of ${what}`, () => this.#operator.inspectResult(key))
      }
    }
  }

  /** A client that repeats its request until it gets a result. The work follows the recipe. */
  async #retry(plan: Plan, key: string, role: Role): Promise<void> {
    // An enclosed payment would be refused every time.
    const shape = plan.shape === 'enclosed payment' ? 'payment' : plan.shape
    const errors: unknown[] = []
    for (let ttlMs = SHORT_MS; ttlMs < 200_000; ttlMs *= 2) {
      const request = { shape, items: plan.items, limits: { ttlMs, timeoutMs: 120_000 } }
      const { error } = await this.#pay(plan, key, await this.#service.worker(role), request)
      if (error === undefined) return
      errors.push(error)
      this.#count('retries')
    }
    throw new Error(`${describe(plan, key)} got no result: ${errors.join(', ')}`)
  }

  async #pay(plan: Plan, key: string, worker: Worker, request: object): Promise<Outcome> {
    const receipt = `receipt ${++this.#requests}`
    this.#count('requests')
    const outcome = await this.#service.pay(worker, { key, receipt, ...request })
    if (outcome.result !== undefined) await this.#check(plan, key, outcome.result)
    return outcome
  }

  /** Reads the tables after the result was received. Effects only grow, so timing is irrelevant. */
  async #check(plan: Plan, key: string, result: string): Promise<void> {
    const first = this.#results.get(key) ?? result
    this.#results.set(key, first)
    const report = (problem: string) =>
      this.falseResults.set(key, `${describe(plan, key)}: "${result}" ${problem}`)
    const { debits } = await this.#effect(key)
    if (debits < plan.items) report(`with ${debits} of ${plan.items} debits`)
    else if (result.endsWith('stopped early')) report('is the result of incomplete work')
    else if (result !== first) report(`after "${first}"`)
  }

  async #effect(key: string): Promise<{ payments: number; debits: number }> {
    const [row] = await this.#database.query(`SELECT debits,
      (SELECT count(*) FROM payments WHERE id LIKE '${key}/%') AS payments
      FROM accounts WHERE id = '${key}'`)
    return { payments: Number(row?.['payments']), debits: Number(row?.['debits'] ?? 0) }
  }

  #count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1
  }
}

function describe({ shape, fault, item, step }: Plan, key: string): string {
  return `${key} (${shape}, ${fault} at item ${item}, ${step})`
}
