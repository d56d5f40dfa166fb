// @module-tag isolated
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest'
import { createClock, inProcessClock, steadyWallClock, systemClock, wallMicros } from './clock.ts'
import { systemRandom } from './random.ts'

const HOUR_MS = 3_600_000

/** A machine whose clocks are advanced manually. */
class Machine {
  monotonicMs = 5_000
  wallMs = 1_800_000_000_000

  run(ms: number): void {
    this.monotonicMs += ms
    this.wallMs += ms
  }

  clock() {
    return createClock({
      monotonic: () => this.monotonicMs,
      wall: () => Math.floor(this.wallMs),
    })
  }
}

describe('now', () => {
  it('follows the monotonic clock', () => {
    const machine = new Machine()
    const clock = machine.clock()
    const start = clock.now()
    for (let round = 0; round < 1000; round++) {
      machine.run(17.3)
      clock.now()
    }
    expect(clock.now() - start).toBeCloseTo(17_300, 3)
  })

  it.each([-51, -60_000, -HOUR_MS])('ignores a wall clock set back by %d ms', (stepMs) => {
    const machine = new Machine()
    const clock = machine.clock()
    const start = clock.now()
    machine.wallMs += stepMs
    machine.run(1_000)
    expect(clock.now() - start).toBe(1_000)
    machine.run(1_000)
    expect(clock.now() - start).toBe(2_000)
  })

  it.each([51, 5_000, 30 * 24 * HOUR_MS])('counts a pause of %d ms', (pausedMs) => {
    const machine = new Machine()
    const clock = machine.clock()
    const start = clock.now()
    machine.run(500)
    machine.wallMs += pausedMs
    expect(clock.now() - start).toBe(500 + pausedMs)
    machine.run(500)
    machine.wallMs += pausedMs
    expect(clock.now() - start).toBe(1_000 + 2 * pausedMs)
  })

  it('counts short pauses as soon as they add up', () => {
    const machine = new Machine()
    const clock = machine.clock()
    const start = clock.now()
    for (let round = 0; round < 100; round++) {
      machine.run(100)
      machine.wallMs += 30
      clock.now()
    }
    expect(Math.abs(clock.now() - start - 13_000)).toBeLessThanOrEqual(50)
  })

  it('never decreases', () => {
    const machine = new Machine()
    const clock = machine.clock()
    let last = clock.now()
    for (let round = 0; round < 2_000; round++) {
      if (round % 3 === 0) machine.wallMs += ((round * 7919) % 400) - 200
      machine.run((round * 31) % 11)
      const next = clock.now()
      expect(next).toBeGreaterThanOrEqual(last)
      last = next
    }
  })
})

describe('a clock based on steadyWallClock', () => {
  const start = () => {
    const machine = new Machine()
    let asleepMs = 0
    const wall = steadyWallClock({
      monotonicUs: () => machine.monotonicMs * 1000,
      uptimeUs: () => (machine.monotonicMs + asleepMs) * 1000,
      wallMs: () => machine.wallMs,
    })
    const clock = createClock({ monotonic: () => machine.monotonicMs, wall })
    const sleep = (ms: number) => {
      asleepMs += ms
    }
    return { machine, clock, sleep, startMs: clock.now() }
  }

  it.each([HOUR_MS, -HOUR_MS])('ignores a wall clock step of %d ms', (stepMs) => {
    const { machine, clock, startMs } = start()
    machine.run(500)
    machine.wallMs += stepMs
    expect(clock.now() - startMs).toBe(500)
    machine.run(5_000)
    expect(clock.now() - startMs).toBe(5_500)
  })

  it('counts a suspend immediately, even if the wall clock is stepped after it', () => {
    const { machine, clock, sleep, startMs } = start()
    sleep(HOUR_MS)
    machine.wallMs += HOUR_MS
    expect(clock.now() - startMs).toBe(HOUR_MS)
    machine.wallMs += HOUR_MS
    expect(clock.now() - startMs).toBe(HOUR_MS)
  })

  it('counts a suspend within a second if the wall clock did not advance', () => {
    const { machine, clock, sleep, startMs } = start()
    sleep(HOUR_MS)
    machine.run(1_000)
    expect(clock.now() - startMs).toBe(HOUR_MS + 1_000)
  })
})

describe('inProcessClock', () => {
  afterEach(() => {
    vi.useRealTimers()
    vi.restoreAllMocks()
  })

  it('ignores a wall clock that jumps ahead', () => {
    const startMs = inProcessClock.now()
    const { now } = Date
    vi.spyOn(Date, 'now').mockImplementation(() => now() + HOUR_MS)
    expect(inProcessClock.now() - startMs).toBeLessThan(HOUR_MS / 2)
  })

  it.each([
    ['all clocks', undefined],
    ['Date and the timers', ['Date', 'setTimeout', 'clearTimeout'] as const],
  ])('follows fake timers that advance %s', (_, toFake) => {
    vi.useFakeTimers(toFake && { toFake: [...toFake] })
    const startMs = inProcessClock.now()
    const action = vi.fn()
    inProcessClock.setTimer(action, HOUR_MS)
    vi.advanceTimersByTime(HOUR_MS + 100)
    expect(inProcessClock.now() - startMs).toBeGreaterThanOrEqual(HOUR_MS)
    expect(action).toHaveBeenCalledTimes(1)
  })
})

describe('setTimer', () => {
  beforeEach(() => {
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout', 'performance', 'Date'] })
  })
  afterEach(() => {
    vi.useRealTimers()
  })

  const start = (delayMs: number) => {
    const action = vi.fn()
    const sources = { monotonic: () => performance.now(), wall: () => Date.now() }
    const clock = createClock(sources, globalThis)
    return { action, timer: clock.setTimer(action, delayMs) }
  }

  it.each([
    [0, 0],
    [-5, 0],
    [Number.NaN, 0],
    [10, 10],
    [10.2, 11],
    [2 ** 31 - 1, 2 ** 31 - 1],
    [2 ** 31, 2 ** 31],
    [3 * 2 ** 31 + 5, 3 * 2 ** 31 + 5],
  ])('fires a delay of %d ms after %d ms, once', (delayMs, firesMs) => {
    const { action } = start(delayMs)
    vi.advanceTimersByTime(Math.max(0, firesMs - 1))
    expect(action).toHaveBeenCalledTimes(firesMs === 0 ? 1 : 0)
    vi.advanceTimersByTime(2)
    expect(action).toHaveBeenCalledTimes(1)
    expect(vi.getTimerCount()).toBe(0)
  })

  it.each([
    [3_000, 1_000],
    [200_000, 2_000],
  ])('fires a %d ms timer within %d ms of resuming from a suspend', (delayMs, mostMs) => {
    const action = vi.fn()
    let suspendedMs = 0
    const wall = () => Date.now() + suspendedMs
    createClock({ monotonic: () => performance.now(), wall }, globalThis).setTimer(action, delayMs)
    suspendedMs = HOUR_MS
    vi.advanceTimersByTime(mostMs)
    expect(action).toHaveBeenCalledTimes(1)
  })

  it('never fires an infinite delay', () => {
    const { action, timer } = start(Number.POSITIVE_INFINITY)
    vi.advanceTimersByTime(2 ** 33)
    expect(action).not.toHaveBeenCalled()
    timer.cancel()
    expect(vi.getTimerCount()).toBe(0)
  })

  it('does not fire after cancel, even if the delay exceeds 2^31 ms', () => {
    const { action, timer } = start(2 ** 32)
    vi.advanceTimersByTime(2 ** 31 + 5)
    timer.cancel()
    timer.cancel()
    vi.advanceTimersByTime(2 ** 33)
    expect(action).not.toHaveBeenCalled()
  })

  it('never fires early on the real clock', async () => {
    vi.useRealTimers()
    const delays = Array.from({ length: 50 }, (_, index) => 1 + index * 0.37)
    const early = await Promise.all(
      delays.map((delayMs) => {
        const startedAt = systemClock.now()
        return new Promise<number>((resolve) => {
          systemClock.setTimer(() => resolve(startedAt + delayMs - systemClock.now()), delayMs)
        })
      }),
    )
    expect(Math.max(...early)).toBeLessThanOrEqual(0)
  })
})

describe('systemRandom', () => {
  it('generates unique 128-bit identities', () => {
    const made = Array.from({ length: 5_000 }, () => systemRandom.identity())
    expect(new Set(made).size).toBe(made.length)
    for (const identity of made) expect(identity).toMatch(/^[0-9a-f]{32}$/)
  })

  it('generates fractions in [0, 1)', () => {
    const made = Array.from({ length: 1_000 }, () => systemRandom.fraction())
    expect(Math.min(...made)).toBeGreaterThanOrEqual(0)
    expect(Math.max(...made)).toBeLessThan(1)
  })
})

describe('wallMicros', () => {
  it('is an integer number of microseconds since the Unix epoch', () => {
    const beforeMs = Date.now()
    const micros = wallMicros()
    expect(Number.isSafeInteger(micros)).toBe(true)
    expect(micros).toBeGreaterThanOrEqual(beforeMs * 1000)
    expect(micros).toBeLessThanOrEqual(Date.now() * 1000)
  })

  it('is an integer even if Date.now() is fractional', () => {
    const fine = vi.spyOn(Date, 'now').mockReturnValue(1_800_000_000_000.125)
    expect(wallMicros()).toBe(1_800_000_000_000_125)
    fine.mockRestore()
  })

  it('leaves room for fencing tokens to increase, even in the year 9999', () => {
    const far = vi.spyOn(Date, 'now').mockReturnValue(Date.UTC(9999, 11, 31))
    const micros = wallMicros()
    far.mockRestore()
    expect(Number.isSafeInteger(micros + 1e15)).toBe(true)
  })
})
