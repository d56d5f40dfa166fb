// @module-tag isolated
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { format } from 'node:util'
import { expect, it, onTestFinished, vi } from 'vitest'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'

const page = readFileSync(new URL('../../docs/reference/locks.md', import.meta.url), 'utf8')

/** The examples that show their output in comments, by the heading of their section. */
const examples = page.split(/^#+ /m).flatMap((section) => {
  const code = /^```ts\n([^]*?)^```/m.exec(section)?.[1] ?? ''
  const output = [...code.matchAll(/console\.log\(.*\) \/\/ (.+)/g)].map(([, line]) => line)
  return output.length === 0 ? [] : [{ heading: section.split('\n')[0], code, output }]
})

it('has an example with its output for each daily method', () => {
  const methods = ['run', 'tryRun', 'acquire', 'tryAcquire', 'release', 'renew', 'inspect']
  expect(examples.map(({ heading }) => heading)).toEqual(
    expect.arrayContaining([...methods.map((name) => `\`${name}\``), 'Locking several keys']),
  )
})

it.each(examples)('prints what the comments say in $heading', async ({ code, output }) => {
  const folder = temporaryFolder('holdfast-example-')
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'example.ts')
  writeFileSync(file, code)
  const log = vi.spyOn(console, 'log').mockImplementation(() => {})
  onTestFinished(() => log.mockRestore())
  await import(file)
  expect(log.mock.calls.map((values) => format(...values))).toEqual(output)
})
