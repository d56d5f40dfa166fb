import { describe, expect, it } from 'vitest'
import { AbortControllerPool } from './controllers.ts'

describe('AbortControllerPool', () => {
  it('reuses controllers unless they have aborted', () => {
    const controllers = new AbortControllerPool()
    const [first, second] = [controllers.take(), controllers.take()]
    expect(first).not.toBe(second)
    first.abort('over')
    controllers.recycle(first)
    controllers.recycle(second)
    expect(controllers.take()).toBe(second)
    expect(controllers.take().signal.aborted).toBe(false)
  })

  it('keeps at most 1,000 controllers', () => {
    const controllers = new AbortControllerPool()
    const all = new Set(Array.from({ length: 1001 }, () => controllers.take()))
    for (const each of all) controllers.recycle(each)
    const again = Array.from({ length: 1001 }, () => controllers.take())
    expect(again.filter((each) => all.has(each))).toHaveLength(1000)
  })
})
