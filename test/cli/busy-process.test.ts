import { writeFileSync } from 'node:fs'
import { expect, it, onTestFinished } from 'vitest'
import { CliSandbox, main } from './support.ts'

/** Blocks for longer than the lease when holdfast spawns its first helper after a grant. */
const PRELOAD = `
const { subscribe } = require('node:diagnostics_channel')
let blocks = 1
subscribe('child_process', () => {
  if (blocks-- > 0) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3200)
})`

it.each([
  ['run', ['-n', '--min-hold', '12h']],
  ['elect', []],
])('%s acquires again if the lease expired before the command started', async (command, flags) => {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  writeFileSync(sandbox.file('block.cjs'), PRELOAD)
  const args = [command, 'job', ...flags, '--verbose', '--ttl', '3', '--grace', '0.3']
  const node = ['--require', sandbox.file('block.cjs'), main]
  const result = await sandbox.run(process.execPath, [...node, ...args, '--', 'echo', 'ran']).end()
  expect(result).toMatchObject({ code: 0, out: 'ran\n' })
  expect(result.err.match(/granted after/g)).toHaveLength(2)
})
