// @module-tag redis
import { fileURLToPath } from 'node:url'
import { expect, it } from 'vitest'
import { Program } from '../support/processes/program.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const script = fileURLToPath(new URL('../../examples/schedule/report.mjs', import.meta.url))

it('runs each tick of examples/schedule once, and finishes the report on SIGTERM', async () => {
  await using server = await startServer()
  const start = () => new Program(script, [server.url, '* * * * * *', '600'])
  await using first = start()
  await using second = start()
  await using third = start()
  const machines = [first, second, third]
  const ticks = (event: string) =>
    machines
      .flatMap((machine) => machine.all(new RegExp(`^(\\S+) ${event}`)))
      .map(([, tick]) => tick)
  await Promise.all(machines.map((machine) => machine.waitForLine(/^scheduled/)))
  await until(() => ticks('started').length >= 3, { what: 'three ticks', timeoutMs: 50_000 })
  expect(await Promise.all(machines.map((machine) => machine.end('SIGTERM')))).toEqual([0, 0, 0])
  expect(ticks('started')).toEqual([...new Set(ticks('finished'))])
})
