// @module-tag full
// @module-tag redis
// @module-tag posix
/** "Going to production", from the packed package, on a Redis that already has data and a replica. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { codeOf } from '../../support/docs/blocks.mjs'
import { excerpt } from '../../support/docs/prose.ts'
import { installAlone, pack } from '../../support/package/packed.ts'
import { Program } from '../../support/processes/program.ts'
import { freePort } from '../../support/servers/ports.ts'
import { until } from '../../support/until.ts'
import { Upstream } from '../service/upstream.ts'
import { fill, follow } from './procedure.ts'
import { LiveRedis, TIMEOUTS } from './redis-servers.ts'
import { evictionSteps, isolatedPrimarySteps, PAGE, persistenceSteps } from './redis-steps.ts'

/** The child outlives its output, so an abort at the release would raise an unhandled error. */
const READ_CHILD = `async ({ tick, signal }) => {
  const { spawn } = await import('node:child_process')
  const child = spawn('sh', ['-c', 'echo exported; exec sleep 0.5 >&-'], { signal })
  let output = ''
  for await (const chunk of child.stdout) output += chunk
  console.log(output.trim(), tick.toISOString())`

let project: string

beforeAll(() => {
  const folder = temporaryFolder('holdfast-production-')
  project = join(folder, 'shop')
  installAlone(pack(folder).tarball, project)
}, 300_000)

async function holdfast(url: string, ...args: string[]): Promise<void> {
  const command = new Program(join(project, 'node_modules/.bin/holdfast'), args, {
    HOLDFAST_URL: url,
  })
  expect(await command.end(), command.lines.join('\n')).toBe(0)
}

it("loses no key, passes doctor, and reads a child's output twenty times", {
  timeout: 600_000,
}, async () => {
  const files = { 'redis.conf': 'user app on >secret ~* &* +@all\n' }
  await using live = await LiveRedis.start(1, { files })
  await follow(`${PAGE}#turn-on-persistence`, persistenceSteps(live.servers))
  await follow(`${PAGE}#turn-off-eviction`, evictionSteps(live.servers))
  await expect(
    follow(`${PAGE}#stop-an-isolated-primary`, isolatedPrimarySteps(live.servers)),
  ).rejects.toThrow('too few replicas')
  await live.expectToSurvive()

  const address = `${live.primary.host}:${live.primary.port}`
  const printed = excerpt(codeOf('redisUrl'), /^HOLDFAST_URL=(.+)/)
  const url = `${fill(printed, 'redis-primary:6379', address)}?${TIMEOUTS}`
  await holdfast(url, 'run', 'warm-up', '--', 'true')
  // Latency depends on the load of this machine.
  await holdfast(url, 'doctor', '--accept', 'latency')

  using upstream = new Upstream()
  upstream.resume()
  let code = codeOf('productionService')
  code = fill(code, 'https://api.example.com', await upstream.listen())
  code = fill(code, '30 2 * * *', '* * * * * *')
  code = fill(code, 'async ({ tick, signal }) => {', READ_CHILD)
  writeFileSync(join(project, 'service.mjs'), code)
  const PORT = String(await freePort())
  await using service = new Program(join(project, 'service.mjs'), [], { HOLDFAST_URL: url, PORT })
  await until(() => upstream.keys('reports').length >= 20 || service.child.exitCode !== null, {
    what: 'twenty runs',
    timeoutMs: 240_000,
  })
  expect(service.child.exitCode, service.lines.join('\n')).toBeNull()
  expect((await fetch(`http://127.0.0.1:${PORT}`)).status).toBe(200)
  expect(await service.end('SIGTERM')).toBe(0)

  expect(service.lines).toEqual(
    [...new Set(upstream.keys('reports'))].map((tick) => `exported ${tick}`),
  )
  await live.expectToSurvive()
})
