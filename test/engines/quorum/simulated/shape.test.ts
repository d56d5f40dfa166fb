import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { ShapeError } from 'holdfast'
import { memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import { queueEntry, SimulatedClock } from 'holdfast/testing'
import { expect, it } from 'vitest'

it('leaks no memory for acquires that are rejected with ShapeError', async () => {
  setFlagsFromString('--expose-gc')
  const collectGarbage = runInNewContext('gc') as () => void
  const clock = new SimulatedClock()
  const engine = quorum([memory({ clock }), memory({ clock }), memory({ clock })], { clock })
  await engine.acquire({ ...queueEntry('job'), wait: false })
  const shapes: WeakRef<object>[] = []
  while (shapes.length < 50) {
    const shape = { kind: 'election', capacity: 1 } as const
    shapes.push(new WeakRef(shape))
    const claim = { ...queueEntry('job', { shape }), wait: false }
    expect(await engine.acquire(claim).catch((error) => error instanceof ShapeError)).toBe(true)
  }
  await clock.advance(5000)
  collectGarbage()
  // The stack may still refer to the last few.
  expect(shapes.filter((shape) => shape.deref()).length).toBeLessThan(10)
  await engine.close()
})
