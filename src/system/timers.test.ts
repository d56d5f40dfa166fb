// @module-tag isolated
import { afterEach, expect, it, vi } from 'vitest'

const ALL = [
  'setTimeout',
  'clearTimeout',
  'setInterval',
  'clearInterval',
  'setImmediate',
  'queueMicrotask',
  'hrtime',
  'performance',
  'Date',
] as const

afterEach(() => {
  vi.useRealTimers()
  vi.resetModules()
})

it.each(['before', 'after'])(
  'uses real timers if fake timers are installed %s the import',
  async (when) => {
    vi.resetModules()
    if (when === 'before') vi.useFakeTimers({ toFake: [...ALL] })
    const real = await import('./timers.ts')
    if (when === 'after') vi.useFakeTimers({ toFake: [...ALL] })
    const started = [real.monotonicMs(), real.wallClockMs(), real.hrtime()[1]]
    await new Promise<void>((resolve) => real.queueMicrotask(resolve))
    await new Promise<void>((resolve) => real.setImmediate(resolve))
    await new Promise<void>((resolve) => {
      const rounds = real.setInterval(() => {
        real.clearInterval(rounds)
        real.setTimeout(resolve, 5)
      }, 5)
    })
    const ended = [real.monotonicMs(), real.wallClockMs(), real.hrtime()[1]]
    ended.forEach((moment, index) => expect(moment).not.toBe(started[index]))
  },
)
