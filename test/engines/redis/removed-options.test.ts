// @module-tag redis
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { main, root } from '../../cli/support.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'

describe('a program that still sets singleServer', () => {
  let server: RunningServer
  beforeAll(async () => {
    server = await startServer()
  })
  afterAll(() => server.stop())

  /** In its own process, because each warning is logged only once. */
  async function expectOneWarning(args: readonly string[]): Promise<void> {
    const { stdout, stderr } = await promisify(execFile)(process.execPath, args, { cwd: root })
    expect(stdout).toBe('ran\n')
    expect(stderr.match(/"singleServer".*It has no effect/g)).toHaveLength(1)
  }

  it.each([
    'await connect(url, { singleServer: true })',
    "await connect(url + '?singleServer=true')",
    'await connect(new Redis(url, { lazyConnect: true }), { singleServer: true })',
    'createHoldfast({ url, singleServer: true })',
    'createHoldfast({ engine: await connectRedis(url, { singleServer: true }) })',
    'createHoldfast({ engine: redis(new Redis(url, { lazyConnect: true }), { singleServer: true }) })',
  ])('keeps running with a warning: %s', async (create) => {
    const program = `
      import { connect, createHoldfast } from 'holdfast'
      import { connectRedis, redis } from 'holdfast/redis'
      import { Redis } from 'ioredis'
      const url = '${server.url}'
      await using holdfast = ${create}
      await holdfast.mutex('job').run(() => console.log('ran'))`
    await expectOneWarning(['--input-type=module', '--eval', program])
  })

  it('keeps running with a warning in the CLI', async () => {
    const url = `${server.url}?singleServer=true`
    const command = [process.execPath, '--print', '"ran"']
    await expectOneWarning([main, 'run', '--url', url, 'job', '--', ...command])
  })
})
