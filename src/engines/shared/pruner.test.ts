import { expect, it } from 'vitest'
import { SimulatedClock } from '../../testing/index.ts'
import { Pruner } from './pruner.ts'

function setUp(names: number, fails = false) {
  const clock = new SimulatedClock()
  const pages: string[] = []
  const pruner = new Pruner<number>(clock, 300_000, async (cursor = 0) => {
    pages.push(`${Math.floor(clock.now() / 60_000)}:${cursor}`)
    if (fails) throw new Error('unreachable')
    return cursor === 0 ? 1 : undefined
  })
  const use = () => {
    for (let call = 0; call < 1000; call++) pruner.noteUse(`order:${call % names}`)
  }
  use()
  return { clock, pages, pruner, use }
}

it('prunes every page after many names are used, stops, and resumes after more use', async () => {
  const { clock, pages, use } = setUp(1000)
  await clock.advance(3_600_000)
  use()
  await clock.advance(360_000)
  expect(pages).toEqual(['5:0', '5:1', '7:0', '7:1', '65:0', '65:1'])
})

it('tries the next pass after a failure', async () => {
  const { clock, pages } = setUp(1000, true)
  await clock.advance(3_600_000)
  expect(pages).toEqual(['5:0', '7:0'])
})

it('sends nothing for a single name or after close()', async () => {
  const [single, closed] = [setUp(1), setUp(1000)]
  closed.pruner.close()
  for (const { clock, pages } of [single, closed]) {
    await clock.advance(3_600_000)
    expect(pages).toEqual([])
  }
})
