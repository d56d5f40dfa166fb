import {
  appendFileSync,
  chownSync,
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { CliSandbox, main } from './support.ts'

let sandbox: CliSandbox
let program: string
beforeEach(() => {
  sandbox = new CliSandbox()
  const dist = dirname(dirname(main))
  program = sandbox.file('package/dist/cli/main.js')
  cpSync(dist, sandbox.file('package/dist'), { recursive: true })
  cpSync(join(dist, '../package.json'), sandbox.file('package/package.json'))
  // Node 20 has no SQLite of its own.
  symlinkSync(join(dist, '../node_modules'), sandbox.file('package/node_modules'))
})
afterEach(() => sandbox.dispose())

const folder = (): string => sandbox.file('cache/holdfast/compiled')

async function runCommand(env: NodeJS.ProcessEnv = {}): Promise<string> {
  const args = [program, 'run', 'x', '--', 'echo', 'done']
  const own = { XDG_CACHE_HOME: sandbox.file('cache'), ...env }
  const { code, out, err } = await sandbox.run(process.execPath, args, own).end()
  return `${code} ${out}${err}`
}

const contents = (): Record<string, string> =>
  Object.fromEntries(
    readdirSync(folder()).map((name) => [name, readFileSync(join(folder(), name), 'latin1')]),
  )

describe('the compile cache of the CLI', () => {
  it('is written by one run and reused unchanged by the next', async () => {
    expect(await runCommand()).toBe('0 done\n')
    const cached = contents()
    expect(Object.keys(cached).map((name) => name.split('-')[0])).toContain('run')
    expect(await runCommand()).toBe('0 done\n')
    expect(contents()).toEqual(cached)
  })

  it('is rebuilt if the source file changed or the cache is corrupt', async () => {
    await runCommand()
    const before = contents()
    for (const name of Object.keys(before)) writeFileSync(join(folder(), name), 'damaged')
    expect(await runCommand()).toBe('0 done\n')
    expect(Object.values(contents())).not.toContain('damaged')
    appendFileSync(sandbox.file('package/dist/cli/run.js'), '\nprocess.stderr.write("new ")')
    expect(await runCommand()).toBe('0 done\nnew ')
    expect(await runCommand()).toBe('0 done\nnew ')
  })

  // Root can have another user's HOME after `sudo`, and that user could plant code there.
  it('is ignored if another user owns its directory', { tags: ['root'] }, async () => {
    await runCommand()
    for (const name of readdirSync(folder())) writeFileSync(join(folder(), name), 'laid')
    chownSync(folder(), 12_345, 12_345)
    expect(await runCommand()).toBe('0 done\n')
    expect(new Set(Object.values(contents()))).toEqual(new Set(['laid']))
  })

  it('is not written if it is disabled or its directory is not writable', async () => {
    expect(await runCommand({ NODE_DISABLE_COMPILE_CACHE: '1' })).toBe('0 done\n')
    expect(sandbox.has('cache')).toBe(false)
    mkdirSync(sandbox.file('cache'))
    writeFileSync(sandbox.file('cache/holdfast'), 'a file')
    expect(await runCommand()).toBe('0 done\n')
    expect(sandbox.read('cache/holdfast')).toBe('a file')
  })
})
