import type { Holdfast } from 'holdfast'
import { type JobRunContext, NonRetryableError, runTick, schedule } from 'holdfast/schedule'
import { beforeEach, expect, it } from 'vitest'
import { HOUR, MINUTE, Tenants } from '../../../test/support/jobs/tenants.ts'

const OPTIONS = { everyMs: HOUR, retries: 2, retryDelayMs: 10_000 }

let t: Tenants
let errors: unknown[]
beforeEach(() => {
  t = new Tenants()
  errors = []
})

function deploy(job: (context: JobRunContext) => unknown, maxHoldMs?: number): Holdfast {
  const holdfast = t.machine()
  const onError = (error: unknown) => errors.push(error)
  schedule(holdfast, 'job', { ...OPTIONS, maxHoldMs, onError }, job)
  return holdfast
}

function throwing(error: unknown): () => never {
  return () => {
    throw error
  }
}

const revoked = () => new NonRetryableError('The token was revoked')

it('fails the run without a retry, even on another machine', async () => {
  const error = new NonRetryableError('The token was revoked', { cause: new Error('401') })
  deploy(throwing(error))
  deploy(throwing(error))
  await t.until(1.5 * HOUR)
  expect(errors).toEqual([error])
  expect(await t.problems()).toEqual(['Job failed: job'])
  const failure = { name: 'NonRetryableError', cause: { message: '401' } }
  expect(await t.report()).toMatchObject({
    pendingRetries: [],
    runs: [{ outcome: 'failed', error: 'The token was revoked: 401', failure }],
  })
})

it('ends a series of retries, and leaves the next tick all of its own', async () => {
  deploy(({ tick, attempt }) => {
    throw tick.getTime() === HOUR && attempt === 2 ? revoked() : new Error('503')
  })
  await t.until(2.5 * HOUR)
  const attempts = (await t.report()).runs.map(({ tick, attempt }) => `${tick / HOUR}/${attempt}`)
  expect(attempts.reverse()).toEqual(['1/1', '1/2', '2/1', '2/2', '2/3'])
})

it('leaves the pending retry of another tick alone', async () => {
  deploy(({ manual, attempt }) => {
    if (attempt === 1) throw manual ? revoked() : new Error('503')
  })
  await t.until(HOUR + 1000)
  await t.finish(t.observer.runJob('job'))
  await t.until(1.5 * HOUR)
  expect(await t.runs()).toEqual([
    `${HOUR}/1 failed`,
    expect.stringMatching(/1 failed$/),
    `${HOUR}/2 succeeded`,
  ])
})

class RevokedError extends NonRetryableError {
  override name = 'RevokedError'
}

it.each([
  ['a subclass', 1, () => new RevokedError('revoked')],
  ['a cause', 3, () => new Error('outer', { cause: revoked() })],
  ['a member of an AggregateError', 3, () => new AggregateError([revoked()])],
  ['a matching name', 3, () => Object.assign(new Error('own'), { name: 'NonRetryableError' })],
])('with %s, the tick has %i attempts', async (_, attempts, create) => {
  deploy(throwing(create()))
  await t.until(1.5 * HOUR)
  const { runs } = await t.report()
  expect(runs.map(({ outcome }) => outcome)).toEqual(Array(attempts).fill('failed'))
})

function revokedProxy(): object {
  const { proxy, revoke } = Proxy.revocable({}, {})
  revoke()
  return proxy
}

const refuse = throwing(new Error('no access'))

it.each([
  [
    'a proxy that hides its prototype',
    () => new Proxy(new Error('503'), { getPrototypeOf: refuse }),
  ],
  ['a strict prototype', () => Object.create(new Proxy({}, { get: refuse }))],
  ['a revoked proxy', revokedProxy],
  ['a revoked proxy as a cause', () => new Error('503', { cause: revokedProxy() })],
  ['a revoked proxy as members', () => ({ message: '503', errors: revokedProxy() })],
])('retries a value that throws when it is examined: %s', async (_, create) => {
  const error = create()
  deploy(throwing(error))
  await t.until(1.5 * HOUR)
  expect(await t.runs()).toEqual([1, 2, 3].map((attempt) => `${HOUR}/${attempt} failed`))
  expect(errors.map((each) => each === error)).toEqual([true, true, true])
})

it('does not keep an interrupted run from being retried', async () => {
  deploy(async ({ attempt, signal }) => {
    if (attempt === 1) await t.work(HOUR, signal).catch(throwing(revoked()))
  }, MINUTE)
  await t.until(1.5 * HOUR)
  expect(await t.runs()).toEqual([`${HOUR}/1 interrupted`, `${HOUR}/2 succeeded`])
})

it('does not drop a request that was queued during the run', async () => {
  deploy(({ manual }) => manual || t.work(MINUTE).then(throwing(revoked())))
  await t.until(HOUR + 1000)
  await t.finish(t.observer.runJob('job', { timeoutMs: 0 }))
  await t.until(1.5 * HOUR)
  expect(await t.runs()).toEqual([`${HOUR}/1 failed`, expect.stringMatching(/1 succeeded$/)])
})

it('lets runJob repeat the tick', async () => {
  deploy(({ attempt }) => attempt > 1 || Promise.reject(revoked()))
  await t.until(HOUR + MINUTE)
  await t.finish(t.observer.runJob('job', { retryFailed: true }))
  await t.until(1.5 * HOUR)
  expect(await t.runs()).toEqual([`${HOUR}/1 failed`, `${HOUR}/2 succeeded`])
})

it('rejects runTick, whose retryFailed repeats the tick', async () => {
  const options = { everyMs: HOUR, retryFailed: true }
  const call = (job: () => void) => t.finish(runTick(t.machine(), 'job', options, job))
  await t.until(HOUR)
  await expect(call(throwing(revoked()))).rejects.toThrow(NonRetryableError)
  await t.until(HOUR + MINUTE)
  await call(() => {})
  expect(await t.runs()).toEqual([`${HOUR}/1 failed`, `${HOUR}/2 succeeded`])
})

it('gives up the tick of a row, until retryFamily repeats it', async () => {
  t.job = ({ attempt }) => attempt > 1 || Promise.reject(revoked())
  t.start({ retries: 2 })
  await t.until(1.5 * HOUR)
  expect([t.starts, t.errors]).toEqual([['a@1'], ['r:a The token was revoked']])
  await t.finish(t.observer.retryFamily('r', { since: 0 }))
  await t.until(2 * HOUR)
  expect(await t.runs()).toEqual([`${HOUR}/1 failed`, `${HOUR}/2 succeeded`])
})
