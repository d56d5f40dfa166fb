// @module-tag prometheus
// @module-tag isolated
import { readFileSync } from 'node:fs'
import { runTick } from 'holdfast/schedule'
import { describe, expect, it, vi } from 'vitest'
import { COMMAND_SPECS } from '../../src/cli/specs/index.ts'
import { watch } from '../support/rig.ts'
import { Recording } from './recording.ts'

const rules = readFileSync(new URL('../../docs/dashboards/alerts.yml', import.meta.url), 'utf8')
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
  expect(alerts).toHaveLength(11)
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
    await site.check(rules.replace(/^( +)# (?=- alert| )/gm, '$1'))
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
