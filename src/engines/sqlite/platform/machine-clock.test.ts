import { describe, expect, it } from 'vitest'
import { MachineClock, machineSources } from './machine-clock.ts'

class Sources {
  us = 5_000_000
  asleepUs = 0
  wallOffsetMs = 1_000
  reads = 0
  broken = false
  readonly boot = 'boot'
  monotonicUs = () => this.us
  wallMs = () => (this.us + this.asleepUs) / 1000 + this.wallOffsetMs
  uptimeUs = () => {
    this.reads += 1
    if (this.broken) throw new Error('no such file')
    return Math.floor((this.us + this.asleepUs) / 10_000) * 10_000
  }
}

describe('MachineClock', () => {
  it('counts a suspend immediately, but not a wall clock step', () => {
    const sources = new Sources()
    const clock = new MachineClock(sources)
    expect(clock.suspendedUs(0)).toBe(0)
    sources.wallOffsetMs += 3_600_000
    expect(clock.suspendedUs(0)).toBe(0)
    sources.us += 1_000
    sources.asleepUs += 90_000
    expect(clock.suspendedUs(0)).toBeGreaterThan(79_000)
    expect(clock.suspendedUs(0)).toBeLessThanOrEqual(90_000)
    expect(clock.suspendedUs(95_000)).toBe(95_000)
  })

  it('accumulates suspends that are too short to detect individually', () => {
    const sources = new Sources()
    const clock = new MachineClock(sources)
    clock.suspendedUs(0)
    for (let time = 0; time < 4; time++) {
      sources.asleepUs += 30_000
      sources.us += 2_000_000
    }
    expect(clock.suspendedUs(0)).toBeGreaterThan(100_000)
  })

  it('does not take the rounding of an uptime in whole seconds for a suspend', () => {
    const sources = new Sources()
    sources.uptimeUs = () => Math.ceil((sources.us + sources.asleepUs) / 1e6) * 1e6
    const clock = new MachineClock(sources)
    for (let step = 0; step < 10; step++) {
      sources.us += 1_100_000
      expect(clock.suspendedUs(0)).toBe(0)
    }
    sources.asleepUs += 5_000_000
    expect(clock.suspendedUs(0)).toBe(5_000_000)
  })

  it('rate-limits reads of the uptime', () => {
    const sources = new Sources()
    const clock = new MachineClock(sources)
    for (let step = 0; step < 1_000; step++) {
      sources.us += 1_000
      clock.suspendedUs(0)
    }
    expect(sources.reads).toBeLessThanOrEqual(2)
  })

  it('keeps working if the uptime is unavailable', () => {
    const sources = new Sources()
    sources.broken = true
    const clock = new MachineClock(sources)
    expect(clock.suspendedUs(7)).toBe(7)
    expect(clock.initialSuspendedUs()).toBe(0)
  })

  it('gives consistent readings on the real machine', () => {
    const clock = new MachineClock(machineSources())
    const known = clock.initialSuspendedUs()
    expect(clock.suspendedUs(known)).toBe(known)
    expect(new MachineClock(machineSources()).sources.boot).toBe(clock.sources.boot)
    if (process.platform === 'linux') expect(clock.sources.boot).toMatch(/^[0-9a-f-]{36}$/)
  })
})
