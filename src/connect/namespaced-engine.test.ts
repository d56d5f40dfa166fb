import { expect, it } from 'vitest'
import { EngineError } from '../core/contract/errors.ts'
import { memory } from '../engines/memory/index.ts'
import { quorum } from '../engines/quorum/index.ts'
import { createHoldfast } from './connect.ts'

it('leaves the engine unwrapped without a namespace', async () => {
  const engine = memory()
  await using holdfast = createHoldfast({ engine })
  expect(holdfast.engine).toBe(engine)
  expect((await holdfast.mutex('a').acquire()).namespace).toBeUndefined()
})

it.each(['', 'a\n', '"a"', '$STAGE', 'a'.repeat(101), 7])('rejects the namespace %j', (value) => {
  expect(() => createHoldfast({ engine: memory(), namespace: value as string })).toThrow(
    'namespace must',
  )
})

it('has a fixed storage format that no lock name can reach', async () => {
  const engine = memory()
  await using outside = createHoldfast({ engine })
  await using inside = createHoldfast({ engine, namespace: 'a:b' })
  expect((await inside.mutex('c').acquire()).namespace).toBe('a:b')
  const stored = '~holdfast-ns:a%3Ab:c'
  expect(await engine.list({ prefix: '', limit: 9 })).toEqual({ names: [stored] })
  expect(await outside.list({ prefix: '~' })).toEqual({ names: [] })
  expect(() => outside.mutex(stored)).toThrow('must not contain')
  await expect(outside.forceRelease(stored)).rejects.toThrow('must not contain')
  expect(() => createHoldfast({ engine: inside.engine, namespace: 'x' })).toThrow('already')
})

it("reports the caller's name in errors and their votes", async () => {
  const failure = { engine: 'x', operation: 'inspect', outcome: 'none', transient: false } as const
  const inspect = (lock: string) =>
    Promise.reject(new EngineError({ ...failure, problem: 'down', lock }))
  const engine = quorum([1, 2, 3].map(() => Object.assign(memory(), { inspect })))
  await using holdfast = createHoldfast({ engine, namespace: 'a', requestTimeoutMs: 1 })
  const error = (await holdfast.inspect('$&').catch((reason: unknown) => reason)) as Error
  expect(error).toMatchObject({ lock: '$&', message: expect.stringContaining('lock "$&"') })
  expect(JSON.stringify([error, error.stack, error.cause])).not.toContain('holdfast-ns')
})

it('does not end the recovery pause of other namespaces', async () => {
  let isPaused = true
  const engine = Object.assign(memory(), {
    recovery: async () => (isPaused ? ({ remainingMs: 5, scope: 'server' } as const) : null),
    endRecovery: async () => true,
  })
  await using holdfast = createHoldfast({ engine, namespace: 'a' })
  await expect(holdfast.endRecovery()).rejects.toThrow('Connect without a namespace')
  isPaused = false
  expect(await holdfast.endRecovery()).toBe(false)
})
