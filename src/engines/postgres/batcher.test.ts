import { expect, it } from 'vitest'
import { Batcher, type Call } from './batcher.ts'

it('sends the acquires and releases of different locks in arrival order', async () => {
  const tasks = Array.from({ length: 1000 }, (_, at) => ({
    operation: at % 10 === 0 ? 'acquire' : 'release',
    lock: `lock ${at}`,
  }))
  const sent: unknown[] = []
  const batcher = new Batcher<Call>({
    canBatch: true,
    async send(calls) {
      sent.push(...calls.map(({ task }) => task))
      return []
    },
  })
  for (const task of tasks) batcher.add({ task, isSolo: false, reject() {} })
  await expect.poll(() => sent.length).toBe(tasks.length)
  expect(sent).toEqual(tasks)
})
