// @module-tag posix
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { CliSandbox, main, root } from '../cli/support.ts'
import { codeOf } from '../support/docs/blocks.mjs'

let sandbox: CliSandbox
let database: string

beforeEach(() => {
  sandbox = new CliSandbox()
  database = join(sandbox.state, 'shop.db')
  const url = `sqlite:${database}?fenceTtlMs=60000&namespace=shop`
  writeFileSync(sandbox.file('.env'), `# The locks\nHOLDFAST_URL='${url}'\n`)
  mkdirSync(sandbox.file('node_modules/.bin'), { recursive: true })
  symlinkSync(root, sandbox.file('node_modules/holdfast'))
})
afterEach(() => sandbox.dispose())

const PATH = `${dirname(process.execPath)}:${process.env['PATH']}`
const sh = (line: string, env = {}) =>
  sandbox.run('sh', ['-c', line], { PATH, HOLDFAST_URL: undefined, ...env }).end()

/** How each package manager installs the command. */
const INSTALL = {
  npm: (bin: string) => symlinkSync(main, bin),
  pnpm(bin: string) {
    writeFileSync(bin, `#!/bin/sh\nbasedir=$(dirname "$0")\nexec node '${main}' "$@"\n`)
    chmodSync(bin, 0o755)
  },
}

describe.each(['npm', 'pnpm'] as const)('the CLI under %s', (manager) => {
  beforeEach(() => INSTALL[manager](sandbox.file('node_modules/.bin/holdfast')))

  it('loads .env in both ways of docs/reference/cli.md', async () => {
    const lines = codeOf('cliEnvFile').trimEnd().split('\n')
    expect(lines).toHaveLength(2)
    for (const line of lines) {
      const run = await sh(line.replace('status --check', 'run a -- printenv HOLDFAST_URL'))
      expect(run).toMatchObject({ code: 0, err: '', out: expect.stringContaining(database) })
      const { code, out, err } = await sh(line)
      expect([code, err]).toEqual([0, ''])
      expect(out).toContain(`${database} (namespace "shop")`)
    }
    const other = { HOLDFAST_URL: `sqlite:${sandbox.state}/other.db` }
    const results = await Promise.all(lines.map((line) => sh(line, other)))
    expect(results.map(({ out }) => /\w+\.db/.exec(out)?.[0])).toEqual(['other.db', 'shop.db'])
  })

  it('does not read .env by itself, and says so', async () => {
    const { code, out, err } = await sh('./node_modules/.bin/holdfast status --check')
    expect([code, out]).toEqual([64, ''])
    expect(err).toContain('does not read .env')
  })
})

it('the library gets its URL as in docs/reference/connecting.md', async () => {
  const program = `require('holdfast').connect().then((holdfast) => {
    console.log(JSON.stringify(holdfast.location))
    return holdfast.close()
  })`
  writeFileSync(sandbox.file('app.js'), program)
  expect(await sh(codeOf('libraryEnvFile'))).toMatchObject({
    code: 0,
    out: expect.stringContaining(database),
  })
  expect(await sh('node app.js')).toMatchObject({
    code: 1,
    out: '',
    err: expect.stringMatching(/TypeError: .*HOLDFAST_URL/),
  })
})
