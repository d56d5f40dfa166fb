import { execFile } from 'node:child_process'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, it } from 'vitest'
import { compiledLibrary } from '../../support/processes/workers.ts'

const run = promisify(execFile)

/** Prints the packages that are resolved during the import. */
const HOOK = `
import { writeSync } from 'node:fs'
export async function resolve(specifier, context, next) {
  if (!/^[./]|^node:|^file:/.test(specifier)) writeSync(1, 'package ' + specifier + '\\n')
  return await next(specifier, context)
}
`
const MAIN = `
import { register } from 'node:module'
register('./hook.mjs', import.meta.url)
await import('../engines/redis/index.js')
console.log('done')
`

it('importing holdfast/redis loads no client library', async () => {
  const folder = await mkdtemp(join(await compiledLibrary(), 'tmp-'))
  try {
    await writeFile(join(folder, 'hook.mjs'), HOOK)
    await writeFile(join(folder, 'main.mjs'), MAIN)
    const { stdout } = await run(process.execPath, [join(folder, 'main.mjs')])
    expect(stdout.trim()).toBe('done')
    await writeFile(join(folder, 'main.mjs'), `${MAIN}await import('ioredis')`)
    const { stdout: control } = await run(process.execPath, [join(folder, 'main.mjs')])
    expect(control).toContain('package ioredis')
  } finally {
    await rm(folder, { recursive: true, force: true })
  }
})
