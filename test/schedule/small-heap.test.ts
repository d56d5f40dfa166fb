// @module-tag redis
// @module-tag full
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { Program } from '../support/processes/program.ts'
import { startServer } from '../support/servers/servers.ts'

const ROWS = 10_000

it('runs a tick of 10,000 rows and a status() in a 256 MB heap', async () => {
  await using server = await startServer()
  const script = fileURLToPath(new URL('small-heap.mjs', import.meta.url))
  const env = { NODE_OPTIONS: '--max-old-space-size=256' }
  await using program = new Program(script, [server.url, String(ROWS)], env)
  expect([await program.end(), program.lines]).toEqual([0, [expect.any(String)]])
  const { heapMb, ...counts } = JSON.parse(program.lines[0] as string) as { heapMb: number }
  expect(counts).toEqual({ runs: ROWS, rows: ROWS, fullHistories: ROWS })
  // A full heap does not always crash, and the application needs room too.
  expect(heapMb).toBeLessThan(200)
}, 600_000)
