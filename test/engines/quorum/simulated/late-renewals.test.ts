import { MemoryStore, memory } from 'holdfast/memory'
import { quorum } from 'holdfast/quorum'
import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/contract/clock.ts'
import { rig } from '../../../support/simulation/rig.ts'

it.each([
  { delaysMs: [1400, 1400, 1400], held: true },
  { delaysMs: [0, 1400, 60_000], held: true },
  { delaysMs: [1400, 60_000, 60_000], held: false },
])('counts late renewal replies towards a majority: $delaysMs', async ({ delaysMs, held }) => {
  const { clock, process } = rig()
  const nodes = delaysMs.map((delayMs) => {
    const node = memory({
      store: new MemoryStore({ clock, nowMicros: () => 1e6 + clock.now() * 1000 }),
    })
    const renew = node.renew.bind(node)
    node.renew = async (entries) => {
      const statuses = await renew(entries)
      await sleep(clock, delayMs)
      return statuses
    }
    return node
  })
  const lease = await process({ engine: quorum(nodes, { clock }) })
    .holdfast.mutex('m')
    .acquire()
  await clock.advance(30_000)
  expect(lease.held).toBe(held)
})
