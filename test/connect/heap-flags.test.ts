import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { root } from '../support/package/packed.ts'

const REPORT = `import('./src/system/heap.ts').then(({ heapLimit }) => {
  const total = require('node:v8').getHeapStatistics().heap_size_limit
  console.log(JSON.stringify({ estimateMb: heapLimit() / 2 ** 20, totalMb: total / 2 ** 20 }))
})`

async function measure(flags: string, prelude = '') {
  const args = [...flags.split(' '), '-e', `${prelude};${REPORT}`]
  const options = { cwd: root, env: { ...process.env, NODE_OPTIONS: '' } }
  const { stdout } = await promisify(execFile)(process.execPath, args, options)
  return JSON.parse(stdout) as { estimateMb: number; totalMb: number }
}

it.each([128, 100])('does not count a semi-space of %i MB', async (megabytes) => {
  const { estimateMb } = await measure(
    `--max-old-space-size=512 --max-semi-space-size=${megabytes}`,
  )
  expect(estimateMb).toBe(512)
})

it.each(['=10', ' 12.5 --max-old-space-size=64'])(
  'reads --max-old-space-size-percentage%s',
  async (rest) => {
    const flags = `--max-semi-space-size=16 --max-old-space-size-percentage${rest}`
    const { estimateMb, totalMb } = await measure(flags)
    expect(estimateMb).toBe(totalMb - 3 * 16)
  },
)

it('ignores flags that were set too late to have an effect', async () => {
  const late = "process.env.NODE_OPTIONS = '--max-old-space-size=400 --max-semi-space-size=128'"
  const { estimateMb, totalMb } = await measure('--max-heap-size=700', late)
  expect(estimateMb).toBe(totalMb)
})

it.each([
  [128, 80],
  [32, 16],
  [2048, 512],
  [0, 512],
  [2 ** 44, 512],
])('in a container of %i MB, limits a heap of 512 MB to %i', async (containerMb, expected) => {
  const container = `process.constrainedMemory = () => ${containerMb} * 2 ** 20`
  const { estimateMb } = await measure('--max-old-space-size=512', container)
  expect(estimateMb).toBe(expected)
})
