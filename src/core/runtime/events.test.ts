import { describe, expect, it } from 'vitest'
import { Events } from './events.ts'

const errorEvent = (name: string) => ({ name, error: undefined })

describe('Events', () => {
  it('calls the listeners of an event in order, until they are removed', () => {
    const events = new Events()
    const received: string[] = []
    const stop = events.on('error', ({ name }) => received.push(`first ${name}`))
    events.on('error', ({ name }) => received.push(`second ${name}`))
    events.on('waiting', () => received.push('another event'))
    events.emit('error', errorEvent('a'))
    stop()
    stop()
    events.emit('error', errorEvent('b'))
    expect(received).toEqual(['first a', 'second a', 'second b'])
  })

  it('does not throw on an error event without listeners', () => {
    expect(() => new Events().emit('error', errorEvent('a'))).not.toThrow()
  })

  it('calls a listener once for each time it was added', () => {
    const events = new Events()
    let calls = 0
    const listener = () => {
      calls += 1
    }
    const stop = events.on('error', listener)
    events.on('error', listener)
    events.emit('error', errorEvent('a'))
    stop()
    events.emit('error', errorEvent('b'))
    expect(calls).toBe(3)
  })

  it('emits an error if a listener throws, and calls the remaining listeners', () => {
    const events = new Events()
    const received: unknown[] = []
    const thrown = new Error('mine')
    events.on('secured', () => {
      throw thrown
    })
    events.on('secured', () => received.push('after'))
    events.on('error', ({ error, name }) => received.push(error, name))
    events.emit('secured', { lease: undefined as never })
    expect(received).toEqual([thrown, undefined, 'after'])
  })

  it('does not recurse if an error listener throws', () => {
    const events = new Events()
    let calls = 0
    events.on('error', () => {
      calls += 1
      throw new Error('again')
    })
    events.emit('error', errorEvent('a'))
    expect(calls).toBe(1)
  })
})
