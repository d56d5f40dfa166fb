import { expect, it } from 'vitest'
import { freePort } from './ports.ts'

it('returns no port twice, nor the Cluster bus port of another, while nothing listens', async () => {
  const ports = []
  while (ports.length < 500) ports.push(await freePort())
  expect(new Set(ports.flatMap((port) => [port, port + 10_000])).size).toBe(1000)
})
