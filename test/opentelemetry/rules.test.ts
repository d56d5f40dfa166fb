// @module-tag prometheus
// @module-tag isolated
import { readFileSync } from 'node:fs'
import { runTick, type ScheduleRow, scheduleEach } from 'holdfast/schedule'
import { describe, expect, it, vi } from 'vitest'
import { COMMAND_SPECS } from '../../src/cli/specs/index.ts'
import { watch } from '../support/simulation/rig.ts'
import { Recording } from './recording.ts'

const rules = readFileSync(new URL('../../docs/dashboards/alerts.yml', import.meta.url), 'utf8')
const withOptionalRule = rules.replace(/^( +)# (?=- alert| )/gm, '$1')
const MINUTE = 60_000
const HOUR = 60 * MINUTE
const DAY = 24 * HOUR

async function succeed({ app }: Recording, name: string, everyMs: number): Promise<void> {
  const work = vi.fn()
  await runTick(app, name, { everyMs }, work)
  expect(work).toHaveBeenCalledOnce()
}

async function fail({ app }: Recording, name: string, everyMs: number): Promise<void> {
  const work = () => Promise.reject(new Error('upstream'))
  await expect(runTick(app, name, { everyMs }, work)).rejects.toThrow('upstream')
}

vi.setConfig({ testTimeout: 120_000 })

it('gives every alert a severity and a command that exists', () => {
  const alerts = rules.split('- alert: ').slice(1)
  expect(alerts).toHaveLength(13)
  for (const alert of alerts) {
    expect(alert).toMatch(/severity: (warning|critical)$/m)
    const commands = [...alert.matchAll(/`holdfast (\w+)(?: --([\w-]+))?/g)]
    expect(commands, alert).not.toEqual([])
    for (const [text, command, flag] of commands) {
      const spec = COMMAND_SPECS.find(({ name }) => name === command)
      expect(spec && (!flag || spec.options.some(({ name }) => name === flag)), text).toBe(true)
    }
  }
})

it('is silent while replicas with healthy jobs, short waits and an election are replaced', async () => {
  const site = new Recording(MINUTE)
  const replicas = [site.start(), site.start()]
  site.start('shop', { monitor: undefined })
  site.start('billing', { monitor: undefined })
  await site.app.election('leader').campaign()
  watch(site.app.election('leader').campaign())
  await succeed(site, 'nightly', DAY)
  for (const replica of replicas) {
    const lease = await site.app.mutex('busy').acquire()
    watch(site.app.mutex('busy').run(() => {}))
    await site.throughout(4 * MINUTE)
    await lease.release()
    replica.stop()
  }
  await site.throughout(3 * MINUTE)
  site.start()
  await site.throughout(10 * MINUTE)
  await site.check(rules)
})

describe('jobs', () => {
  it('reports a failure once for all replicas, until the job succeeds', async () => {
    const site = new Recording(MINUTE)
    site.start()
    site.start()
    await fail(site, 'sync', 5 * MINUTE)
    await site.after(MINUTE)
    await site.throughout(4 * MINUTE, 'JobFailed shop sync')
    await succeed(site, 'sync', 5 * MINUTE)
    await site.throughout(2 * MINUTE)
    await site.check(rules)
  })

  it('reports a failure without lockName', async () => {
    const site = new Recording(MINUTE)
    site.start('shop', { lockName: undefined })
    await fail(site, 'sync', HOUR)
    await site.after(2 * MINUTE, 'JobFailed shop')
    await site.check(rules)
  })

  it('reports an overdue job until it is forgotten', async () => {
    const site = new Recording(MINUTE)
    site.start()
    await succeed(site, 'sync', 5 * MINUTE)
    await site.throughout(6 * MINUTE)
    await site.after(3 * MINUTE, 'JobOverdue shop sync')
    watch(site.app.forgetJob('sync'))
    await site.throughout(3 * MINUTE)
    await site.check(rules)
  })

  it('reports three failures in an hour, even if each is the first run of a process', async () => {
    const site = new Recording(MINUTE)
    for (const alerts of [[], [], ['JobRunsFailing shop sync']]) {
      const replica = site.start()
      await fail(site, 'sync', 5 * MINUTE)
      await site.after(5 * MINUTE, 'JobFailed shop sync', ...alerts)
      if (alerts.length === 0) replica.stop()
    }
    await site.check(rules)
  })

  it('reports three failures of an old process but not two, and none of a paused job', async () => {
    const site = new Recording(5 * MINUTE)
    site.start()
    for (let run = 0; run < 7; run++) {
      await succeed(site, 'sync', 10 * MINUTE)
      await site.throughout(10 * MINUTE)
    }
    for (const alerts of [[], [], ['JobRunsFailing shop sync']]) {
      await fail(site, 'sync', 10 * MINUTE)
      await site.after(10 * MINUTE, 'JobFailed shop sync', ...alerts)
    }
    watch(site.app.pauseJob('sync'))
    await site.throughout(20 * MINUTE)
    await site.check(rules)
  })
})

describe('a nightly job', () => {
  const failed = 'JobFailed shop nightly'
  const overdue = 'JobOverdue shop nightly'
  const withoutSuccess = 'JobWithoutSuccess shop nightly'

  it('is reported 26 hours after its last success, until it succeeds', async () => {
    const site = new Recording(HOUR)
    site.start()
    await succeed(site, 'nightly', DAY)
    await site.throughout(DAY)
    await site.after(2 * HOUR, overdue)
    await site.after(2 * HOUR, overdue, withoutSuccess)
    await succeed(site, 'nightly', DAY)
    await site.throughout(2 * HOUR)
    await site.check(rules)
  })

  it('is reported if it has never succeeded, despite a gap in the metrics', async () => {
    const site = new Recording(HOUR)
    const old = site.start()
    await fail(site, 'nightly', DAY)
    await site.after(12 * HOUR, failed)
    old.stop()
    await site.after(HOUR)
    site.start()
    await site.after(13 * HOUR, failed, overdue)
    await site.throughout(2 * HOUR, failed, overdue, withoutSuccess)
    await succeed(site, 'nightly', DAY)
    await site.throughout(2 * HOUR)
    await site.check(rules)
  })

  const firstRuns = [
    { first: 'success', run: succeed },
    { first: 'failure', run: fail },
  ]

  it.for(firstRuns)('is reported only as paused after a $first', async ({ run }) => {
    const site = new Recording(HOUR)
    site.start()
    await run(site, 'nightly', DAY)
    await site.after(HOUR)
    watch(site.app.pauseJob('nightly'))
    await site.throughout(23 * HOUR)
    await site.after(2 * HOUR, 'JobPaused shop nightly')
    await site.throughout(3 * HOUR, 'JobPaused shop nightly')
    watch(site.app.resumeJob('nightly'))
    await site.after(HOUR, withoutSuccess)
    await site.check(rules)
  })

  it.for(firstRuns)('is not reported if it was removed after a $first', async ({ run }) => {
    const site = new Recording(HOUR)
    const old = site.start()
    await run(site, 'nightly', DAY)
    await site.after(HOUR)
    watch(site.app.forgetJob('nightly'))
    await site.throughout(28 * HOUR)
    old.stop()
    site.start()
    await site.throughout(2 * HOUR)
    await site.check(rules)
  })

  it('is reported as missing by the optional rule, until it is triggered', async () => {
    const site = new Recording(HOUR)
    site.start()
    await site.throughout(25 * HOUR)
    await site.after(2 * HOUR, 'JobMissing')
    await succeed(site, 'nightly', DAY)
    await site.throughout(2 * HOUR)
    await site.check(withOptionalRule)
  })

  it('is muted by its pause if the monitor is too old to count paused jobs', async () => {
    const site = new Recording(HOUR)
    site.start()
    await succeed(site, 'nightly', DAY)
    watch(site.app.pauseJob('nightly'))
    await site.after(28 * HOUR, 'JobPaused shop nightly')
    await site.check(rules.replaceAll('holdfast_job_paused', 'holdfast_job_unknown'))
  })
})

describe('a family', () => {
  const failed = 'JobFailed shop nightly'
  const overdue = 'JobOverdue shop nightly'
  const paused = 'JobPaused shop nightly'
  const runsFailing = 'JobRunsFailing shop nightly'
  const withoutSuccess = 'JobWithoutSuccess shop nightly'
  const familyFailing = 'FamilyFailing shop nightly'
  const ids = (count: number) => Array.from({ length: count }, (_, id) => id)

  /** The rows whose ids are in `failing` fail, and `list` fails while `isListBroken` is set. */
  function startFamily(site: Recording, count: number, everyMs: number, options = {}) {
    const tenants = {
      rows: ids(count).map((id): ScheduleRow => ({ id, everyMs })),
      failing: [] as unknown[],
      isListBroken: false,
    }
    const list = () => (tenants.isListBroken ? Promise.reject(new Error('no table')) : tenants.rows)
    const settings = { list, refreshMs: MINUTE, onError() {}, ...options }
    scheduleEach(site.app, 'nightly', settings, ({ row }) => {
      if (tenants.failing.includes(row.id)) throw new Error('upstream')
    })
    site.start()
    return tenants
  }

  it('is reported although one row is paused', async () => {
    const site = new Recording(HOUR)
    const tenants = startFamily(site, 4, HOUR)
    await site.throughout(2 * HOUR)
    watch(site.app.pauseJob('nightly:0'))
    tenants.failing = ids(4)
    await site.after(3 * HOUR, failed, runsFailing, familyFailing)
    await site.after(25 * HOUR, failed, runsFailing, familyFailing, paused, withoutSuccess)
    await site.check(rules)
  })

  it.for([
    { which: 'its only failing row is', names: ['nightly:0'] },
    { which: 'all its rows are', names: ['nightly:0', 'nightly:1'] },
  ])('is reported only as paused if $which paused', async ({ names }) => {
    const site = new Recording(HOUR)
    const tenants = startFamily(site, 2, HOUR)
    await site.throughout(2 * HOUR)
    tenants.failing = [0]
    await site.after(3 * HOUR, failed)
    for (const name of names) watch(site.app.pauseJob(name))
    await site.throughout(23 * HOUR)
    await site.after(2 * HOUR, paused)
    await site.throughout(3 * HOUR, paused)
    await site.check(rules)
  })

  it('is silent an hour after its only failing row is paused', async () => {
    const site = new Recording(5 * MINUTE)
    startFamily(site, 2, 5 * MINUTE).failing = [0]
    await site.after(30 * MINUTE, failed, runsFailing)
    watch(site.app.pauseJob('nightly:0'))
    await site.after(5 * MINUTE, runsFailing)
    await site.after(55 * MINUTE)
    await site.check(rules)
  })

  it('raises a new alert for an outage while hopeless rows keep the others firing', async () => {
    const site = new Recording(5 * MINUTE)
    const tenants = startFamily(site, 30, 10 * MINUTE)
    tenants.failing = ids(3)
    await site.after(30 * MINUTE, failed, runsFailing)
    tenants.failing = ids(30)
    await site.after(20 * MINUTE, failed, runsFailing, familyFailing)
    tenants.failing = ids(3)
    await site.after(15 * MINUTE, failed, runsFailing)
    tenants.rows = tenants.rows.slice(3)
    await site.after(70 * MINUTE)
    await site.check(rules)
  })

  it('leaves paused rows out of the failed share', async () => {
    const site = new Recording(5 * MINUTE)
    startFamily(site, 30, 10 * MINUTE).failing = ids(3)
    await site.after(30 * MINUTE, failed, runsFailing)
    watch(site.app.pauseJob('nightly:29'))
    await site.after(10 * MINUTE, failed, runsFailing, familyFailing)
    await site.check(rules)
  })

  it('is reported while its retries are pending', async () => {
    const site = new Recording(5 * MINUTE)
    startFamily(site, 3, HOUR, { retries: 1, retryDelayMs: 50 * MINUTE }).failing = ids(3)
    await site.after(HOUR + 15 * MINUTE, failed, runsFailing, familyFailing)
    expect((await site.app.jobs()).map((job) => job.pendingRetries.length)).toEqual([1, 1, 1])
    await site.check(rules)
  })

  it('is reported while it is deferred, but not as paused', { tags: ['full'] }, async () => {
    const site = new Recording(HOUR)
    const tenants = startFamily(site, 3, HOUR)
    await site.throughout(2 * HOUR)
    tenants.failing = ids(3)
    await site.after(3 * HOUR, failed, runsFailing, familyFailing)
    watch(site.app.deferFamily('nightly'))
    await site.after(27 * HOUR, failed, familyFailing, overdue, withoutSuccess)
    tenants.failing = []
    watch(site.app.resumeFamily('nightly'))
    await site.after(HOUR)
    await site.check(rules)
  })

  it('is overdue while its list fails, and its monitor stays healthy', async () => {
    const site = new Recording(5 * MINUTE)
    const tenants = startFamily(site, 2, 10 * MINUTE)
    await site.throughout(15 * MINUTE)
    tenants.isListBroken = true
    await site.after(30 * MINUTE, overdue)
    tenants.isListBroken = false
    await site.after(10 * MINUTE)
    await site.check(rules)
  })

  it('is reported as missing by the optional rule if its list has never worked', {
    tags: ['full'],
  }, async () => {
    const site = new Recording(HOUR)
    startFamily(site, 2, HOUR).isListBroken = true
    await site.throughout(25 * HOUR)
    await site.after(2 * HOUR, 'JobMissing')
    await site.check(withOptionalRule)
  })
})

describe('locks', () => {
  it('reports a wait of over five minutes, until it ends', async () => {
    const site = new Recording(MINUTE)
    site.start()
    site.start()
    const lease = await site.app.mutex('stuck').acquire()
    watch(site.app.mutex('stuck').run(() => {}))
    await site.throughout(5 * MINUTE)
    await site.after(MINUTE, 'LongWait shop')
    await lease.release()
    await site.after(MINUTE)
    await site.check(rules)
  })

  it('reports a hold over its limit once for all replicas, until it ends', async () => {
    const site = new Recording(MINUTE)
    const longHoldMs = { '': 9.5 * MINUTE, 'service:': Number.POSITIVE_INFINITY }
    site.start('shop', { longHoldMs })
    site.start('shop', { longHoldMs })
    site.start('billing')
    await site.app.mutex('service:mail').acquire()
    const lease = await site.app.mutex('stuck').acquire()
    await site.throughout(9 * MINUTE)
    await site.throughout(3 * MINUTE, 'LongHold shop')
    await lease.release()
    await site.throughout(2 * MINUTE)
    await site.check(rules)
  })

  const moments = [
    { when: 'before the first scrape', delayMs: 0 },
    { when: 'later', delayMs: 15 * MINUTE },
  ]

  it.for(moments)('reports a deadlock that begins $when', async ({ delayMs }) => {
    const site = new Recording(MINUTE)
    site.start()
    await site.throughout(delayMs)
    const cycle = site.app.mutex('cycle')
    const abort = new AbortController()
    watch(cycle.run(() => cycle.run(() => {}, { signal: abort.signal })))
    await site.after(MINUTE, 'DeadlockDetected shop')
    await site.after(MINUTE, 'DeadlockDetected shop', 'Deadlock shop')
    abort.abort()
    await site.after(MINUTE, 'DeadlockDetected shop')
    await site.after(10 * MINUTE)
    await site.check(rules)
  })

  it.for(moments)('reports a lease that is lost $when, and only once', async ({ delayMs }) => {
    const site = new Recording(MINUTE)
    site.start()
    await site.app.mutex('lost').acquire()
    await site.throughout(delayMs)
    await site.app.forceRelease('lost')
    await site.throughout(8 * MINUTE, 'LeaseLost shop')
    await site.after(3 * MINUTE)
    await site.throughout(5 * MINUTE)
    await site.check(rules)
  })
})

describe('the monitor', () => {
  it('is reported if one of two services loses it', async () => {
    const site = new Recording(MINUTE)
    site.start('shop')
    const old = site.start('billing')
    await site.throughout(2 * MINUTE)
    old.stop()
    site.start('billing', { monitor: undefined })
    await site.throughout(5 * MINUTE)
    await site.throughout(20 * MINUTE, 'StatusUnknown billing')
    site.start('billing')
    await site.after(MINUTE)
    await site.check(rules)
  })

  it('is reported for seven days after its service has disappeared', async () => {
    const site = new Recording(6 * HOUR)
    site.start('shop')
    const old = site.start('billing')
    await site.after(6 * HOUR)
    old.stop()
    await site.after(6 * HOUR)
    await site.throughout(6 * DAY, 'StatusUnknown billing')
    await site.after(DAY)
    await site.check(rules)
  })

  it('is reported if no service has ever had one', async () => {
    const site = new Recording(MINUTE)
    site.start('shop', { monitor: undefined })
    await site.after(6 * MINUTE, 'StatusUnknown')
    await site.check(rules)
  })

  it('keeps its last values if it cannot read the status, until another one can', async () => {
    const site = new Recording(MINUTE)
    const { monitor } = site.start()
    await fail(site, 'sync', HOUR)
    const lease = await site.app.mutex('stuck').acquire()
    watch(site.app.mutex('stuck').run(() => {}))
    const alerts = ['JobFailed shop sync', 'LongWait shop']
    await site.after(6 * MINUTE, ...alerts)
    await monitor.close()
    await site.throughout(5 * MINUTE, ...alerts)
    await site.after(MINUTE, ...alerts, 'StatusUnknown shop')
    await lease.release()
    watch(site.app.forgetJob('sync'))
    site.start()
    await site.throughout(10 * MINUTE)
    await site.check(rules)
  })
})
