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
import { Desk, main } from './support.ts'

let desk: Desk
let program: string
beforeEach(() => {
  desk = new Desk()
  const dist = dirname(dirname(main))
  program = desk.file('package/dist/cli/main.js')
  cpSync(dist, desk.file('package/dist'), { recursive: true })
  cpSync(join(dist, '../package.json'), desk.file('package/package.json'))
  // Node 20 has no SQLite of its own.
  symlinkSync(join(dist, '../node_modules'), desk.file('package/node_modules'))
})
afterEach(() => desk.clear())

const folder = (): string => desk.file('cache/holdfast/compiled')

async function runs(env: NodeJS.ProcessEnv = {}): Promise<string> {
  const args = [program, 'run', 'x', '--', 'echo', 'done']
  const own = { XDG_CACHE_HOME: desk.file('cache'), ...env }
  const { code, out, err } = await desk.run(process.execPath, args, own).end()
  return `${code} ${out}${err}`
}

const contents = (): Record<string, string> =>
  Object.fromEntries(
    readdirSync(folder()).map((name) => [name, readFileSync(join(folder(), name), 'latin1')]),
  )

describe('the compiled command line', () => {
  it('is kept for the next command, and used as it is', async () => {
    expect(await runs()).toBe('0 done\n')
    const kept = contents()
    expect(Object.keys(kept).map((name) => name.split('-')[0])).toContain('run')
    expect(await runs()).toBe('0 done\n')
    expect(contents()).toEqual(kept)
  })

  it('is compiled anew where its file has changed, or what was kept is damaged', async () => {
    await runs()
    const before = contents()
    for (const name of Object.keys(before)) writeFileSync(join(folder(), name), 'damaged')
    expect(await runs()).toBe('0 done\n')
    expect(Object.values(contents())).not.toContain('damaged')
    appendFileSync(desk.file('package/dist/cli/run/run.js'), '\nprocess.stderr.write("new ")')
    expect(await runs()).toBe('0 done\nnew ')
    expect(await runs()).toBe('0 done\nnew ')
  })

  // Root with the home of another user, as after some `sudo`: that one could lay code there.
  it('is not taken from a folder of somebody else', { tags: ['root'] }, async () => {
    await runs()
    for (const name of readdirSync(folder())) writeFileSync(join(folder(), name), 'laid')
    chownSync(folder(), 12_345, 12_345)
    expect(await runs()).toBe('0 done\n')
    expect(new Set(Object.values(contents()))).toEqual(new Set(['laid']))
  })

  it('is not kept where nothing can be written, or where that is not wanted', async () => {
    expect(await runs({ NODE_DISABLE_COMPILE_CACHE: '1' })).toBe('0 done\n')
    expect(desk.has('cache')).toBe(false)
    mkdirSync(desk.file('cache'))
    writeFileSync(desk.file('cache/holdfast'), 'a file')
    expect(await runs()).toBe('0 done\n')
    expect(desk.read('cache/holdfast')).toBe('a file')
  })
})
