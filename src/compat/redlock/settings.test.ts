import { describe, expect, it } from 'vitest'
import { acquireTimeoutMs, readSettings } from './settings.ts'

describe('the acquisition timeout of redlock', () => {
  it.each([
    [{}, 2000],
    [{ retryCount: 0 }, 0],
    [{ retryCount: 7, retryDelay: 0 }, 7],
    [{ retryCount: -1, retryDelay: 0 }, Number.POSITIVE_INFINITY],
    [{ retryCount: Number.POSITIVE_INFINITY }, Number.POSITIVE_INFINITY],
    [{ retryCount: Number.POSITIVE_INFINITY, retryDelay: 0 }, Number.POSITIVE_INFINITY],
    [{ retryCount: 0, retryDelay: Number.POSITIVE_INFINITY }, 0],
  ])('equals the total time of its retries: %j', (settings, expected) => {
    expect(acquireTimeoutMs(readSettings(settings))).toBe(expected)
  })
})
