import { describe, expect, it } from 'vitest'
import type { EventData } from '../scene/protocol.ts'
import { describeEvent } from './messages.ts'

describe('describeEvent', () => {
  it.each<[EventData, string | undefined]>([
    [{ type: 'tries' }, 'tries to acquire the lock'],
    [
      { type: 'waits', ahead: 2, holder: 'P3' },
      'waits at position 3 in the queue (P3 holds the lock)',
    ],
    [{ type: 'waits', ahead: 0, holder: undefined }, 'waits at position 1 in the queue'],
    [
      { type: 'acquires', value: '0123456789abcdef', fence: 17 },
      'acquires the lock: value 0123456789abcdef, fencing token 17',
    ],
    [{ type: 'succeeds', dead: 'P2', afterMs: 1234 }, 'takes over 1.2 s after P2 died'],
    [{ type: 'executes', progress: 0 }, `runs the task ${'░'.repeat(20)} 0%`],
    [{ type: 'completes' }, 'completes the task'],
    [{ type: 'releases' }, 'releases the lock'],
    [{ type: 'released', confirmed: true }, undefined],
    [{ type: 'released', confirmed: false }, 'finds that its lease had already expired'],
    [{ type: 'refused', holder: 'P2' }, 'gives up because P2 holds the lock'],
    [{ type: 'refused', holder: undefined }, 'gives up because another process holds the lock'],
    [
      { type: 'writes', fence: 5, accepted: true, largest: 4, late: false },
      'accepts the write from P1: token 5',
    ],
    [
      { type: 'writes', fence: 4, accepted: false, largest: 5, late: true },
      'rejects the late write from P1: token 4 is older than 5',
    ],
    [
      { type: 'killed', signal: 'SIGKILL', planned: true },
      'is killed (SIGKILL) with a write still in flight',
    ],
    [{ type: 'killed', signal: 'exit code 1', planned: false }, 'exits unexpectedly (exit code 1)'],
    [{ type: 'loses', message: 'gone' }, 'loses the lock: gone'],
    [{ type: 'fails', message: 'broken' }, 'fails: broken'],
  ])('formats %j', (what, text) => {
    expect(describeEvent({ ...what, process: 'P1', pid: 1, atMs: 0 }, true)[0]).toBe(text)
  })
})
