import { getEventListeners } from 'node:events'
import { describe, expect, it } from 'vitest'
import { anySignal, onAbort } from './abort.ts'

describe('onAbort', () => {
  it('calls every callback once, using a single abort listener', () => {
    const controller = new AbortController()
    const calls: number[] = []
    for (let number = 0; number < 20; number++) {
      onAbort(controller.signal, () => calls.push(number))
    }
    expect(getEventListeners(controller.signal, 'abort')).toHaveLength(1)
    controller.abort()
    expect(calls).toHaveLength(20)
  })

  it('removes its listener when the last callback is removed', () => {
    const { signal } = new AbortController()
    const calls: string[] = []
    const same = () => calls.push('told')
    const [first, second] = [onAbort(signal, same), onAbort(signal, same)]
    first()
    expect(getEventListeners(signal, 'abort')).toHaveLength(1)
    second()
    second()
    expect(getEventListeners(signal, 'abort')).toHaveLength(0)
    onAbort(signal, same)
    expect(getEventListeners(signal, 'abort')).toHaveLength(1)
    expect(calls).toEqual([])
  })

  it('lets a callback remove itself while it runs', () => {
    const controller = new AbortController()
    const stop = onAbort(controller.signal, () => stop())
    controller.abort()
    expect(getEventListeners(controller.signal, 'abort')).toHaveLength(0)
  })
})

describe('anySignal', () => {
  it('aborts with the reason of the first signal that aborts', () => {
    const [one, other] = [new AbortController(), new AbortController()]
    const [signal] = anySignal([one.signal, other.signal])
    other.abort('other')
    one.abort('one')
    expect(signal.reason).toBe('other')
  })

  it('is already aborted if one of its signals is', () => {
    const [signal] = anySignal([new AbortController().signal, AbortSignal.abort('before')])
    expect(signal.reason).toBe('before')
  })

  it('removes its listeners when disposed', () => {
    const controller = new AbortController()
    const [signal, dispose] = anySignal([controller.signal])
    expect(getEventListeners(controller.signal, 'abort')).toHaveLength(1)
    dispose()
    expect(getEventListeners(controller.signal, 'abort')).toHaveLength(0)
    controller.abort('late')
    expect(signal.aborted).toBe(false)
  })
})
