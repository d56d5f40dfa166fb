import { expect, it } from 'vitest'
import { Batcher, type Call } from './batcher.ts'

it('sends the acquires and releases of different locks in arrival order', async () => {
  const tasks = Array.from({ length: 1000 }, (_, at) => ({
    operation: at % 10 === 0 ? 'acquire' : 'release',
    lock: `lock ${at}`,
  }))
  const sent: unknown[] = []
  const batcher = new Batcher<Call>(
    {
      canBatch: true,
      async send(calls) {
        sent.push(...calls.map(({ task }) => task))
        return []
      },
    },
    5,
  )
  for (const task of tasks) batcher.add({ task, isSolo: false, reject() {} })
  await expect.poll(() => sent.length).toBe(tasks.length)
  expect(sent).toEqual(tasks)
})

it('collects calls into one batch while the only slot is in use', async () => {
  const sizes: number[] = []
  let reply = () => {}
  const send = (calls: readonly Call[]) =>
    new Promise<Call[]>((resolve) => {
      sizes.push(calls.length)
      reply = () => resolve([])
    })
  const batcher = new Batcher<Call>({ canBatch: true, send }, 1)
  for (let at = 0; at < 41; at++) {
    batcher.add({ task: { operation: 'acquire', lock: `${at}` }, isSolo: false, reject() {} })
    await new Promise(setImmediate)
  }
  reply()
  await expect.poll(() => sizes).toEqual([1, 40])
})
