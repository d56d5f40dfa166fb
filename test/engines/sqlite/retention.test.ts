import { expect, it } from 'vitest'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { acquire, EXCLUSIVE_LOCKS, queueEntry } from '../../../src/testing/contract/steps.ts'
import { until } from '../../support/until.ts'
import { Machine, scratch } from './support.ts'

it.each(EXCLUSIVE_LOCKS)(
  'prunes unused locks while idle, and fencing tokens survive a clock step: $title',
  async (form) => {
    using files = scratch()
    const { shape, permits } = form
    const machine = new Machine()
    const engine = machine.engine(files.path, { fenceTtlMs: 300_000 })
    await acquire(engine, queueEntry('held', { shape, permits, ttlMs: 86_400_000 }))
    const reader = loadBinding()(files.path)
    try {
      const entries = Array.from({ length: 300 }, (_, id) =>
        queueEntry(`order:${id}`, { shape, permits }),
      )
      const [first] = await Promise.all(entries.map((entry) => acquire(engine, entry)))
      await Promise.all(entries.map((entry) => engine.release(entry)))
      const rows = () => reader.prepare('SELECT 1 FROM lock WHERE name <> char(1)').all().length
      await machine.clock.advance(299_000)
      expect(rows()).toBe(301)
      const isPruned = async () => {
        await machine.clock.advance(60_000)
        return rows() === 1
      }
      await until(isPruned, { what: 'the unused locks to be pruned' })
      expect(await engine.inspect('held')).not.toBeNull()
      machine.wallOffsetMs -= 86_400_000
      expect((await acquire(engine, queueEntry('order:0'))).fence).toBeGreaterThan(first!.fence)
    } finally {
      reader.close()
      await engine.close()
    }
  },
)
