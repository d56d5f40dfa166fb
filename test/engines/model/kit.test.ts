import { expect, it } from 'vitest'
import { kitWorld } from '../kit/array-store.ts'
import { engineModel } from './model.ts'

it('matches the reference queue on random histories', async () => {
  const report = await engineModel({
    name: 'kit',
    start: kitWorld,
    kinds: ['mutex', 'semaphore', 'read-write', 'election'],
    runs: 300,
    file: 'test/engines/model/kit.test.ts',
  })
  expect(report.inconclusive).toBe(0)
  expect(report.steps).toBeGreaterThan(1_000)
})
