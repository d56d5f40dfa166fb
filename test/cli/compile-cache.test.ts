import { chownSync, mkdirSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { CliSandbox, main } from './support.ts'

let sandbox: CliSandbox
beforeEach(() => {
  sandbox = new CliSandbox()
})
afterEach(() => sandbox.dispose())

const folder = (): string => sandbox.file('cache/holdfast')

async function runCommand(env: NodeJS.ProcessEnv = {}): Promise<string> {
  const args = [main, 'run', 'x', '--', 'echo', 'done']
  const own = { XDG_CACHE_HOME: sandbox.file('cache'), ...env }
  const { code, out, err } = await sandbox.run(process.execPath, args, own).end()
  return `${code} ${out}${err}`
}

describe('the compile cache of the CLI', () => {
  it('is written to a folder that only the user can access', { tags: ['posix'] }, async () => {
    expect(await runCommand()).toBe('0 done\n')
    const entries = readdirSync(folder(), { recursive: true, withFileTypes: true })
    expect(entries.filter((entry) => entry.isFile())).not.toEqual([])
    expect(statSync(folder()).mode & 0o777).toBe(0o700)
    expect(await runCommand()).toBe('0 done\n')
  })

  // Root can have another user's HOME after `sudo`, and that user could plant code there.
  it.each(['cache', 'cache/holdfast'])(
    'is not used if another user owns %s',
    { tags: ['root'] },
    async (path) => {
      mkdirSync(folder(), { recursive: true })
      chownSync(sandbox.file(path), 12_345, 12_345)
      expect(await runCommand()).toBe('0 done\n')
      expect(readdirSync(folder())).toEqual([])
    },
  )

  it('is not written if it is disabled or its directory is not writable', async () => {
    expect(await runCommand({ NODE_DISABLE_COMPILE_CACHE: '1' })).toBe('0 done\n')
    expect(sandbox.has('cache')).toBe(false)
    mkdirSync(sandbox.file('cache'))
    writeFileSync(sandbox.file('cache/holdfast'), 'a file')
    expect(await runCommand()).toBe('0 done\n')
    expect(sandbox.read('cache/holdfast')).toBe('a file')
  })
})
