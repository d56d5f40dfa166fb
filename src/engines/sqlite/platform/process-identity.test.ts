import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, it } from 'vitest'
import { currentProcess, hasExited } from './process-identity.ts'

const own = currentProcess()

async function endedPid(): Promise<number> {
  const child = spawn(process.execPath, ['-e', ''])
  await once(child, 'exit')
  return child.pid as number
}

it('takes nobody for dead that may live', async () => {
  const pid = await endedPid()
  expect(hasExited(own, own)).toBe(false)
  expect(hasExited({ ...own, pid: process.ppid, started: '' }, own)).toBe(false)
  expect(hasExited({ ...own, pid, namespace: 'pid:[1]' }, own)).toBe(false)
  expect(hasExited({ ...own, pid, namespace: 'unknown' }, { ...own, namespace: 'unknown' })).toBe(
    false,
  )
})

it('knows a process that has ended', async () => {
  expect(hasExited({ ...own, pid: await endedPid() }, own)).toBe(true)
})

it('knows a number that is used again', { tags: ['linux'] }, () => {
  expect(hasExited({ ...own, started: '1' }, own)).toBe(true)
})
