import assert from 'node:assert/strict'
import { test } from './support.ts'

const RUN = ['run', 'job', '--url', 'sqlite:locks.db']

test('run passes on the output and the exit code of a program', async (sandbox) => {
  const script = 'console.log(process.env.HOLDFAST_LOCK); process.exitCode = 7'
  const result = await sandbox.holdfast([...RUN, '--', process.execPath, '-e', script]).ended
  assert.deepEqual(result, { code: 7, out: 'job\n', err: '' })
})
