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

it('never reports a process as exited if it might be alive', async () => {
  const pid = await endedPid()
  expect(hasExited(own, own)).toBe(false)
  expect(hasExited({ ...own, pid: process.ppid, started: '' }, own)).toBe(false)
  expect(hasExited({ ...own, pid, namespace: 'pid:[1]' }, own)).toBe(false)
  expect(hasExited({ ...own, pid, namespace: 'unknown' }, { ...own, namespace: 'unknown' })).toBe(
    false,
  )
})

it('detects a process that has exited', async () => {
  expect(hasExited({ ...own, pid: await endedPid() }, own)).toBe(true)
})

it('detects a reused PID', { tags: ['linux'] }, () => {
  expect(hasExited({ ...own, started: '1' }, own)).toBe(true)
})
