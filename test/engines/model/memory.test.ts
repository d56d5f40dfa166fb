import { expect, it } from 'vitest'
import { memoryWorld } from '../contract/memory-world.ts'
import { engineModel } from './model.ts'

it('matches the reference queue on random histories', async () => {
  const report = await engineModel({
    name: 'memory',
    start: memoryWorld,
    kinds: ['mutex', 'semaphore', 'read-write', 'election'],
    runs: 300,
    file: 'test/engines/model/memory.test.ts',
  })
  expect(report.inconclusive).toBe(0)
  expect(report.steps).toBeGreaterThan(1_000)
})
