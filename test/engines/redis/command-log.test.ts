// @module-tag redis
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { compiledLibrary } from '../../support/processes/workers.ts'
import { startServer } from '../../support/servers/servers.ts'

it('NODE_DEBUG=holdfast logs each command without secrets', async () => {
  await using server = await startServer()
  await server.call('config', 'set', 'requirepass', 'hidden')
  const cwd = await compiledLibrary()
  const program = `
    const { connect } = await import('./index.js')
    for (const url of [process.argv[1], 'sqlite:' + process.argv[1].slice(-5) + '.db']) {
      const holdfast = await connect(url)
      await (await holdfast.mutex('daily job').acquire()).release()
      await holdfast.close()
    }`
  const url = server.url.replace('://', '://:hidden@')
  const run = async (debug: string): Promise<string> => {
    const args = ['--input-type=module', '-e', program, url]
    const env = { ...process.env, NODE_DEBUG: debug }
    const { stderr } = await promisify(execFile)(process.execPath, args, { cwd, env })
    return stderr
  }
  const written = await run('holdfast')
  for (const operation of ['acquire', 'release']) {
    const lines = [
      `redis ${operation} "daily job" \\(${operation}\\.lua\\)`,
      `sqlite ${operation} "daily job"`,
    ]
    for (const line of lines) {
      expect(written).toMatch(new RegExp(`^HOLDFAST \\d+: ${line} after [\\d.]+ ms$`, 'm'))
    }
  }
  expect(written).not.toContain('hidden')
  expect(await run('')).not.toContain('HOLDFAST')
})
