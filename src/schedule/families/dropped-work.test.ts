import { NonRetryableError } from 'holdfast/schedule'
import { beforeEach, describe, expect, it } from 'vitest'
import { HOUR, MINUTE, many, ONE, Tenants } from '../../../test/support/jobs/tenants.ts'

let t: Tenants
beforeEach(async () => {
  t = new Tenants()
  await t.until(HOUR - 10 * MINUTE)
})

type Options = Parameters<Tenants['start']>[0]

const defer = () => t.finish(t.observer.deferFamily('r'))
const resume = () => t.finish(t.observer.resumeFamily('r'))
const request = (id = 'a') => t.finish(t.observer.runJob(`r:${id}`, { timeoutMs: 0 }))
const skipped = (time: string, reason: string, id = 'a') =>
  expect.stringContaining(
    `job-missed: The run of job "r:${id}" for 1970-01-01T${time}:00.000Z was skipped, because ${reason}`,
  )

/** Registers the rows, and leaves no process up. */
async function register(options: Options = {}) {
  const old = t.start(options)
  await t.clock.advance(MINUTE)
  await t.finish(old.stop())
}

describe('a row that a deployment has hidden', () => {
  const RETURNED = 'its row has returned after no list() of this process had shown it'
  const CHECK_FIRST =
    'check holdfast jobs --runs first, and call runJob() only if no run has started or been requested since'

  /** Resolves to the function that restores the rows. */
  async function hide(replicas = 1, options: Options = {}) {
    const rows = t.table
    t.table = [{ id: 'other', cron: null }]
    for (let i = 0; i < replicas; i++) t.start(options)
    await t.clock.advance(MINUTE)
    return async () => {
      t.table = rows
      await t.clock.advance(2 * MINUTE)
    }
  }

  it.each([true, false])('has its tick logged once, with catchUp: %s', async (catchUp) => {
    await register()
    const restore = await hide(3, { catchUp })
    await t.until(HOUR + 20 * MINUTE)
    expect(t.warnings).toEqual([])
    await restore()
    expect([t.starts, t.warnings]).toEqual([[], [skipped('01:00', RETURNED)]])
    // The warning refers to this command.
    const [problem] = (await t.observer.status()).problems
    expect(problem?.command).toContain('--if-tick')
  })

  it.each([
    ['5 1 * * *', false, [skipped('01:05', 'its row has returned with another timing')]],
    ['5 1 * * *', true, [skipped('01:05', 'its row has returned with another timing')]],
    ['5 3 * * *', false, []],
  ])('has a lost tick of an edit to %s logged, deferred: %s', async (cron, defers, warnings) => {
    t.table = [{ id: 'a', cron: '0 2 * * *' }]
    await register()
    t.table = [{ id: 'a', cron }]
    const restore = await hide(2)
    await t.until(HOUR + 20 * MINUTE)
    if (defers) await defer()
    await restore()
    await resume()
    await t.clock.advance(MINUTE)
    expect([t.starts, t.warnings]).toEqual([[], warnings])
  })

  it('logs nothing for an edit after its return', async () => {
    t.table = [{ id: 'a', cron: '0 3 * * *' }]
    await register()
    const restore = await hide()
    await t.until(HOUR + 20 * MINUTE)
    await restore()
    t.table = [{ id: 'a', cron: ONE }]
    await t.clock.advance(2 * MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([[], []])
  })

  it('logs nothing for the tick of an earlier pause if its job is paused again', async () => {
    await register()
    await t.finish(t.observer.pauseJob('r:a'))
    const restore = await hide()
    await t.until(HOUR + 20 * MINUTE)
    await t.finish(t.observer.resumeJob('r:a'))
    await t.finish(t.observer.pauseJob('r:a'))
    await restore()
    await t.finish(t.observer.resumeJob('r:a'))
    expect([t.starts, await t.complaints()]).toEqual([[], []])
  })

  it('has its accepted request logged', async () => {
    await register()
    const restore = await hide(2)
    expect(await request()).toEqual({ status: 'pending' })
    await t.clock.advance(MINUTE)
    await restore()
    const dropped = `A requested run or a retry of job "r:a" was dropped, because ${RETURNED}`
    expect([t.starts, t.warnings]).toEqual([[], [expect.stringContaining(dropped)]])
  })

  it('has its pending retry logged', async () => {
    t.job = () => Promise.reject(new Error('x'))
    await t.until(HOUR - 1000)
    await register({ retries: 1, retryDelayMs: 2 * MINUTE })
    await (await hide())()
    expect([t.starts, t.warnings]).toEqual([['a@1'], [expect.stringContaining('was dropped')]])
  })

  it('names a check before runJob() for the lost tick of an edit', async () => {
    t.table = [{ id: 'a', cron: '0 2 * * *' }]
    await register()
    t.table = [{ id: 'a', cron: '5 1 * * *' }]
    const restore = await hide()
    await t.until(HOUR + 20 * MINUTE)
    await restore()
    expect(t.warnings).toEqual([expect.stringContaining(`${CHECK_FIRST} that tick.`)])
  })

  it('names a check before runJob() for a dropped request', async () => {
    await register()
    const restore = await hide()
    await request()
    await t.clock.advance(MINUTE)
    await restore()
    expect(t.warnings).toEqual([expect.stringContaining(`${CHECK_FIRST} this warning.`)])
    // The dropped request must not pass for a new one.
    expect(await t.observer.job('r:a')).toMatchObject({ runs: [], requested: [] })
  })

  it('refers to a conditional command for a dropped retry', async () => {
    t.job = () => Promise.reject(new Error('x'))
    await t.until(HOUR - 1000)
    await register({ retries: 1, retryDelayMs: 2 * MINUTE })
    await (await hide())()
    expect(t.warnings).toEqual([expect.stringContaining('holdfast jobs --problems prints')])
    const [problem] = (await t.observer.status()).problems
    expect(problem?.command).toMatch(/--retry-failed .*--if-tick/)
  })

  it('shares a limit with the other rows', async () => {
    t.table = many(30)
    await register()
    const restore = await hide()
    await t.until(HOUR + 20 * MINUTE)
    await restore()
    expect([t.warnings.length, (await t.problems()).length]).toEqual([10, 30])
  })

  it('logs nothing if it had no work meanwhile', async () => {
    await register()
    await (await hide())()
    await t.until(HOUR + 20 * MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([['a@1'], []])
  })

  it.each(['is', 'was'])('logs nothing if its job %s paused', async (tense) => {
    await register()
    await t.finish(t.observer.pauseJob('r:a'))
    const restore = await hide()
    await t.until(HOUR + 20 * MINUTE)
    if (tense === 'was') await t.finish(t.observer.resumeJob('r:a'))
    await restore()
    expect([t.starts, await t.complaints()]).toEqual([[], []])
  })

  it('runs its tick, and logs nothing, if it returns during a deferral', async () => {
    await register()
    const restore = await hide()
    await t.until(HOUR + 20 * MINUTE)
    await defer()
    await restore()
    await resume()
    await t.clock.advance(MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([['a@1'], []])
  })
})

describe('a waiting tick', () => {
  const REPLACED = 'a later run that runJob() requested has taken its place'

  it.each([true, false])('that a request replaces is logged, with catchUp: %s', async (catchUp) => {
    const warnings = [skipped('01:00', REPLACED)]
    await register()
    await t.until(HOUR + 5 * MINUTE)
    await request()
    t.start({ catchUp })
    t.start({ catchUp })
    await t.clock.advance(5 * MINUTE)
    expect([t.starts.length, t.starts.includes('a@1'), t.warnings]).toEqual([1, false, warnings])
    expect(t.warnings[0]).toMatch(/store its own progress.*special-dates\.md#every-missed-tick/)
  })

  it('is not logged if it runs after the request', async () => {
    t.start()
    await t.clock.advance(MINUTE)
    await defer()
    await t.until(HOUR + 5 * MINUTE)
    await request()
    await resume()
    await t.clock.advance(5 * MINUTE)
    expect([t.starts.length, t.starts[1], await t.complaints()]).toEqual([2, 'a@1', []])
  })

  it.each([
    [6, ['01:10'], [skipped('01:05', 'it waited too long for the retries of a rerun')]],
    [5, ['01:05', '01:10'], []],
    [11, ['01:10'], []],
  ])('behind the retries of a rerun at minute %i: %j run', async (minute, ran, warnings) => {
    const retryDelayMs = { 6: 130_000, 5: 60_000, 11: 20_000 }[minute]
    const succeeded: string[] = []
    t.table = [{ id: 'a', cron: '0-10/5 1 * * *' }]
    t.job = ({ tick }) => {
      if (tick.getTime() === HOUR) throw new Error('Bad input.')
      succeeded.push(tick.toISOString().slice(11, 16))
    }
    t.start({ retries: 2, retryDelayMs })
    await t.until(HOUR + 4.8 * MINUTE)
    await defer()
    await t.until(HOUR + (minute + 0.5) * MINUTE)
    await t.finish(t.observer.retryFamily('r', { since: 0 }))
    await resume()
    await t.until(HOUR + 20 * MINUTE)
    expect([succeeded, t.warnings]).toEqual([ran, warnings])
  })

  describe('behind the retry of a failed request', () => {
    beforeEach(async () => {
      t.table = [{ id: 'a', cron: '0,10 1 * * *' }]
      t.job = ({ manual }) => manual && Promise.reject(new Error('Bad input.'))
    })

    /** Gives up the tick of 01:00, and then fails its rerun, which is owed a retry. */
    async function failRerun(): Promise<void> {
      t.job = ({ tick, attempt }) => {
        if (tick.getTime() !== HOUR) return
        throw attempt === 1 ? new NonRetryableError('Bad input.') : new Error('Bad input.')
      }
      await t.until(HOUR + MINUTE)
      await t.finish(t.observer.runJob('r:a', { retryFailed: true }))
    }

    it('runs on time if that request was for an extra run', async () => {
      t.start({ retries: 1, retryDelayMs: 2 * HOUR })
      await t.clock.advance(MINUTE)
      await request()
      await t.until(HOUR + MINUTE)
      expect([t.starts.at(-1), t.warnings]).toEqual(['a@1', []])
    })

    it.each([
      ['cancels', () => t.observer.cancelPendingRuns('r:a')],
      ['reruns', () => t.observer.retryFamily('r', { since: 0 })],
    ])('is logged if an operator %s that too late', async (_, action) => {
      t.table = [{ id: 'a', cron: '0,10,20 1 * * *' }]
      t.start({ retries: 2, retryDelayMs: HOUR })
      await failRerun()
      await t.until(HOUR + 22 * MINUTE)
      await t.finish<unknown>(action())
      await t.clock.advance(MINUTE)
      expect(t.warnings).toEqual([skipped('01:10', 'it waited too long for the retries')])
    })

    it('is logged if that retry itself runs until the next tick', async () => {
      t.job = ({ manual, attempt }) =>
        manual && (attempt === 1 ? Promise.reject(new Error('x')) : t.work(20 * MINUTE))
      t.start({ retries: 1, maxHoldMs: HOUR })
      await t.clock.advance(MINUTE)
      await request()
      await t.until(HOUR + 15 * MINUTE)
      expect(t.warnings).toEqual([skipped('01:00', 'it waited too long for the retries')])
    })

    it('is logged even if downtime then costs a later tick too', async () => {
      t.table = [{ id: 'a', cron: '0,10,20,30 1 * * *' }]
      const old = t.start({ retries: 2, retryDelayMs: 20 * MINUTE })
      await failRerun()
      await t.until(HOUR + 20.5 * MINUTE)
      await t.finish(old.stop())
      await t.until(HOUR + 35 * MINUTE)
      t.start()
      await t.clock.advance(MINUTE)
      expect(t.warnings).toEqual([skipped('01:10', 'it waited too long for the retries')])
    })

    it('is not blamed on that retry if both have waited for a deferral', async () => {
      t.start({ retries: 1, retryDelayMs: MINUTE })
      await t.clock.advance(MINUTE)
      await request()
      await t.clock.advance(10_000)
      await defer()
      await t.until(HOUR + 12 * MINUTE)
      await resume()
      await t.clock.advance(MINUTE)
      expect([t.starts.length, t.starts.includes('a@1'), t.warnings]).toEqual([3, false, []])
    })
  })

  describe('with a start deadline', () => {
    const LATE = 'it passed its startDeadlineMs, which also applies while the family is deferred'
    const options = { startDeadlineMs: 10 * MINUTE }

    it.each(['stays up', 'is replaced'])('is logged if the worker %s', async (worker) => {
      const old = t.start(options)
      await t.clock.advance(MINUTE)
      await defer()
      if (worker === 'is replaced') await t.finish(old.stop())
      await t.until(HOUR + 20 * MINUTE)
      await resume()
      t.start(options)
      await t.clock.advance(MINUTE)
      expect([t.starts, t.warnings]).toEqual([[], [skipped('01:00', LATE)]])
      const [problem] = (await t.observer.status()).problems
      expect(problem?.command).toContain('--if-tick')
    })

    it('is logged if the backlog of a deferral outlasts it', async () => {
      t.table = many(2)
      t.job = () => t.work(2 * MINUTE)
      t.start({ ...options, concurrency: 1 })
      await t.clock.advance(MINUTE)
      await defer()
      await t.until(HOUR + 9 * MINUTE)
      await resume()
      await t.clock.advance(5 * MINUTE)
      expect([t.starts.length, t.warnings]).toEqual([1, [expect.stringContaining(LATE)]])
    })

    it('is not blamed on a deferral that had ended before it', async () => {
      await register(options)
      await defer()
      await resume()
      await t.until(HOUR + 20 * MINUTE)
      expect(await resume()).toEqual({ status: 'unchanged' })
      t.start(options)
      await t.clock.advance(MINUTE)
      expect([t.starts, t.warnings, await t.problems()]).toEqual([[], [], ['Job overdue: r:a']])
    })
  })
})

describe('a healthy family logs nothing', () => {
  it('for sign-ups whose ticks are closer than its lists', async () => {
    for (let i = 0; i < 3; i++) {
      t.start()
      await t.clock.advance(11_000)
    }
    for (let id = 0; id < 6; id++) {
      await t.clock.advance(37_000)
      t.table = [{ id: `${id}`, everyMs: 7000 }]
    }
    expect(new Set(t.starts.map((start) => start[0])).size).toBeGreaterThan(4)
    expect(t.warnings).toEqual([])
  })

  it('for a tenant that cancels with a pending request, and returns after a deployment', async () => {
    const old = t.start()
    await t.clock.advance(MINUTE)
    t.table = [{ id: 'other', cron: null }]
    await request()
    await t.clock.advance(2 * MINUTE)
    t.start()
    await t.finish(old.stop())
    await t.until(HOUR + 20 * MINUTE)
    t.table = [{ id: 'a', cron: ONE }]
    await t.clock.advance(5 * MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([[], []])
  })

  it('for a tenant that cancels, and signs up with another timing, during a deferral', async () => {
    t.table = [{ id: 'a', cron: '0 3 * * *' }]
    t.start()
    await t.clock.advance(MINUTE)
    await defer()
    t.table = [{ id: 'other', cron: null }]
    await t.until(HOUR + 5 * MINUTE)
    t.table = [{ id: 'a', cron: ONE }]
    await t.clock.advance(MINUTE)
    await resume()
    await t.clock.advance(MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([[], []])
  })

  it('for the earlier ticks of a long deferral', async () => {
    t.table = [{ id: 'a', cron: '0 * * * *' }]
    t.start()
    await t.clock.advance(MINUTE)
    await defer()
    await t.until(3.5 * HOUR)
    await resume()
    await t.clock.advance(MINUTE)
    expect([t.starts, await t.complaints()]).toEqual([['a@3'], []])
  })
})
