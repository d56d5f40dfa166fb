import { expect, it } from 'vitest'
import { currentProcess } from '../platform/process-identity.ts'
import { Peers } from './peers.ts'

const own = currentProcess()

it('treats a process without a row as exited, and caches its lookups', async () => {
  let reads = 0
  const row = { bell: 'bell', pid: own.pid, started: own.started, namespace: own.namespace }
  const read = (id: number) => {
    reads += 1
    return id === 1 ? row : undefined
  }
  const peers = new Peers(own, read)
  expect(peers.hasExited(2, 0)).toBe(true)
  for (let us = 0; us < 200_000; us += 10_000) expect(peers.hasExited(1, us)).toBe(false)
  expect(peers.wakeFileOf(1)).toBe('bell')
  expect(reads).toBe(2)
})
