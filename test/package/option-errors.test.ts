import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { root } from '../support/package/packed.ts'
import { reaper } from '../support/servers/reaper.ts'

const VALID = `import { connect, createHoldfast, type Engine } from 'holdfast'
declare const url: string
declare const options: Parameters<typeof createHoldfast>[0]
declare const target: Parameters<typeof connect>[0]
const engine: Engine = options.engine
declare const others: Omit<typeof options, 'engine'>
createHoldfast({ url, ...others })
target satisfies string | undefined`

const MISTAKES = {
  'createHoldfast({ url, timeout: 5 })': "'timeout' does not exist",
  'createHoldfast({ url, afterFailover: true })': "Type 'true' is not assignable",
  'createHoldfast({ engine, timeout: 5 })': "'timeout' does not exist",
  "createHoldfast({ engine, afterFailover: 'wait' })": "'afterFailover' does not exist",
  'connect({ url, timeout: 5 })': "'timeout' does not exist",
  'connect({ timeout: 5 })': "'timeout' does not exist",
  'connect({ url: target })': "'undefined' is not assignable",
  'connect(new URL(url), { timeout: 5 })': "'timeout' does not exist",
}

it('makes the compiler name a mistyped option', () => {
  mkdirSync(join(root, '.examples'), { recursive: true })
  const cwd = mkdtempSync(join(root, '.examples/run-'))
  reaper.watchFolder(cwd)
  writeFileSync(join(cwd, 'use.mts'), [VALID, ...Object.keys(MISTAKES)].join('\n'))
  const tsc = join(root, 'node_modules/typescript/bin/tsc')
  const args = '--strict --noEmit --skipLibCheck --ignoreConfig --module nodenext --types node'
  const { stdout } = spawnSync(process.execPath, [tsc, ...args.split(' '), 'use.mts'], { cwd })
  expect(String(stdout).split(/\n(?=\S)/)).toEqual(
    Object.values(MISTAKES).map((text) => expect.stringContaining(text)),
  )
})
