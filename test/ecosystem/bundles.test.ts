// @module-tag ecosystem
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type BuildOptions, build } from 'esbuild'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { checkReplicas } from '../adoption/replicas.mjs'
import { entryPoints, installBeside, root, run } from '../support/package/packed.ts'
import { startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { freePort } from '../support/servers/ports.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-bundles-'))
/** No `node_modules` is above this folder. */
const output = join(folder, 'output')
const withDrivers = join(folder, 'with-drivers')
const alone = join(folder, 'alone')
const BANNER = "const require = (await import('node:module')).createRequire(import.meta.url);"
const DRIVERS = ['pg', 'mysql2', 'mongodb']

beforeAll(() => {
  installBeside(withDrivers, DRIVERS)
  installBeside(alone, [])
  mkdirSync(output)
})

afterAll(() => rmSync(folder, { recursive: true, force: true }))

/** Writes a minified bundle to the output folder, and returns its size. */
async function bundle(
  project: string,
  file: string,
  contents: string,
  options: BuildOptions = {},
): Promise<number> {
  const { warnings, outputFiles = [] } = await build({
    stdin: { contents, resolveDir: project },
    bundle: true,
    minify: true,
    platform: 'node',
    format: file.endsWith('.mjs') ? 'esm' : 'cjs',
    write: false,
    ...options,
  })
  expect(warnings).toEqual([])
  const code = outputFiles[0]?.contents ?? ''
  writeFileSync(join(output, file), code)
  return code.length
}

const node = (...args: string[]): string => run(process.execPath, args, output)

describe('the size of a bundle', () => {
  it('is at most 10 kB for one error class', async () => {
    const code = `import { AcquireTimeoutError } from 'holdfast'; console.log(AcquireTimeoutError)`
    expect(await bundle(withDrivers, 'error.mjs', code)).toBeLessThanOrEqual(10_000)
  })

  it('is at most 480 kB for Redis alone', async () => {
    const code = `
      import { AcquireTimeoutError } from 'holdfast'
      import { openRedis } from 'holdfast/redis'
      import { createHoldfast } from 'holdfast/slim'
      console.log(AcquireTimeoutError, openRedis, createHoldfast)`
    expect(await bundle(withDrivers, 'redis.mjs', code)).toBeLessThanOrEqual(480_000)
  })

  it.each(['redlock', 'redis-semaphore'])(
    'is at most 525 kB for holdfast/%s',
    { tags: ['full'] },
    async (name) => {
      const code = `import * as layer from 'holdfast/${name}'; console.log(layer)`
      expect(await bundle(withDrivers, 'layer.mjs', code)).toBeLessThanOrEqual(525_000)
    },
  )

  it.each<[string, BuildOptions]>([
    ['a build that marks them as external', { external: ['pg', 'mysql2'] }],
    ['a build that marks their aliases as external', { external: ['#pg', '#mysql2'] }],
    ['Wrangler', { platform: 'browser', conditions: ['workerd', 'worker', 'browser'] }],
    ['a neutral platform', { platform: 'neutral', mainFields: ['module', 'main'] }],
  ])('does not include the drivers for %s', { tags: ['full'] }, async (_, settings) => {
    const code = `import { connect } from 'holdfast'; console.log(connect)`
    const options = { external: ['node:*'], ...settings }
    const without = await bundle(alone, 'worker.mjs', code, options)
    expect(await bundle(withDrivers, 'worker.mjs', code, options)).toBeLessThan(without + 1000)
  })
})

it('gives bundlers the exports that Node gets', { tags: ['full'] }, () => {
  const program = `
    const { exports } = require('holdfast/package.json')
    for (const name of process.argv.slice(1)) {
      const file = exports[name.replace('holdfast', '.')].import.replace('dist', 'dist/esm')
      import(file).then((module) => {
        assert.deepStrictEqual(Object.keys(module), Object.keys(require(name)).sort())
      })
    }`
  expect(run(process.execPath, ['-e', program, ...entryPoints], root)).toBe('')
})

it('gives Nitro, which copies the main file for `module`, the one that Node imports', {
  tags: ['full'],
}, () => {
  const code = `console.log(import.meta.resolve('holdfast'))`
  const resolve = (...flags: string[]): string =>
    run(process.execPath, [...flags, '--input-type=module', '-e', code], alone)
  expect(resolve('--conditions=module')).toBe(resolve())
})

describe('a driver that is not in the bundle', () => {
  const program = `
    import { connect } from 'holdfast'
    connect(process.argv[2]).catch((error) => console.log(error.message))`

  it.each([
    ['pg', 'postgres'],
    ['mysql2', 'mysql'],
    ['mongodb', 'mongodb'],
  ])('is reported with a line that adds %s', async (name, scheme) => {
    const url = `${scheme}://app@127.0.0.1:1/shop?connectTimeoutMs=100`
    await bundle(alone, 'missing.cjs', program)
    const [problem, line] = node('missing.cjs', url).split('before connecting: ')
    expect(problem).toContain(`npm install ${name}.`)
    // Holdfast's own folder has no driver, so only the line can add it.
    const path = JSON.stringify(join(root, 'node_modules', name))
    const code = `${line?.replace(`'${name}'`, path)}${program}`
    await bundle(alone, 'added.cjs', code)
    expect(node('added.cjs', url)).toMatch(/^connect failed on /)
  })

  it.each([
    ['mongodb', 'has a native add-on', `try { require('./snappy.node') } catch {}`],
    ['pg', 'requires pg-native, as version 8.7 does', `require('pg-native')`],
  ])(
    'does not break the build if %s is unused and %s',
    { tags: ['full'] },
    async (name, _, code) => {
      const driver = join(alone, 'node_modules', name)
      mkdirSync(join(driver, 'lib'), { recursive: true })
      writeFileSync(join(driver, 'package.json'), '{ "main": "./lib" }')
      writeFileSync(join(driver, 'lib/index.js'), code)
      writeFileSync(join(driver, 'lib/snappy.node'), '')
      const built = bundle(alone, 'unused.cjs', program)
      await expect(built.finally(() => rmSync(driver, { recursive: true }))).resolves.toBeDefined()
    },
  )
})

describe('loading a driver', { tags: ['full'] }, () => {
  // The second attempt must report the same cause as the first.
  const program = `
    import { connect } from 'holdfast'
    const attempt = () => connect(process.argv[2]).catch((error) => console.log(error.message))
    attempt().then(attempt)`
  const messages = async (file: string, scheme: string): Promise<string[]> => {
    const url = `${scheme}://app@127.0.0.1:${await freePort()}/shop?connectTimeoutMs=100`
    return node(file, url).match(/^(?!- |Require stack).+/gm) ?? []
  }
  const twice = (text: string): unknown[] => Array(2).fill(expect.stringContaining(text))

  it('names the banner that an ES module bundle needs', async () => {
    await bundle(withDrivers, 'no-banner.mjs', program)
    expect(await messages('no-banner.mjs', 'postgres')).toEqual(twice(BANNER))
    expect(await messages('no-banner.mjs', 'mysql')).toEqual(twice(BANNER))
    expect(await messages('no-banner.mjs', 'mongodb')).toEqual(twice('npm install mongodb.'))
  })

  it.each<[string, BuildOptions]>([
    ['lacks the banner', {}],
    ['marks it as external', { external: ['pg'], banner: { js: BANNER } }],
  ])('uses the installed package if the bundle %s', async (_, options) => {
    await bundle(withDrivers, 'beside.mjs', program, options)
    const file = join(withDrivers, 'beside.mjs')
    cpSync(join(output, 'beside.mjs'), file)
    expect(await messages(file, 'postgres')).toEqual(twice('connect failed on postgres'))
  })

  it('reports the missing dependency of an installed package', async () => {
    const driver = join(alone, 'node_modules/mongodb')
    mkdirSync(driver)
    using _ = { [Symbol.dispose]: () => rmSync(driver, { recursive: true }) }
    writeFileSync(join(driver, 'index.js'), `require('mongodb-absent')`)
    const file = join(alone, 'broken.mjs')
    writeFileSync(file, program)
    expect(await messages(file, 'mongodb')).toEqual(twice("Cannot find module 'mongodb-absent'"))
  })
})

describe('two replicas of a bundle', { tags: ['full'] }, () => {
  const program = `
    import { connect } from 'holdfast'
    import { registerDrivers } from 'holdfast/drivers'
    import * as mongodb from 'mongodb'
    import { serve } from './server.mjs'
    registerDrivers({ mongodb })
    connect(process.env.HOLDFAST_URL).then(serve)`

  beforeAll(async () => {
    const project = join(folder, 'removed')
    installBeside(project, DRIVERS)
    const server = readFileSync(join(root, 'test/adoption/server.mjs'), 'utf8')
    writeFileSync(join(project, 'server.mjs'), server)
    await bundle(project, 'server.cjs', program)
    await bundle(project, 'server.mjs', program, { banner: { js: BANNER } })
    rmSync(project, { recursive: true })
  })

  it.concurrent('work on Redis', { tags: ['redis'] }, async () => {
    const server = await startServer()
    await using _ = { [Symbol.asyncDispose]: () => server.stop() }
    await checkReplicas('server.mjs', output, server.url)
  })

  it.concurrent('work on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    await checkReplicas('server.mjs', output, server.url)
  })

  it.concurrent('work on MariaDB', { tags: ['mariadb'] }, async () => {
    await using server = await startMysql({ flavor: 'mariadb' })
    await checkReplicas('server.cjs', output, server.url)
  })

  it.concurrent('work on MongoDB', { tags: ['mongodb'] }, async () => {
    await using server = await startMongodb()
    await checkReplicas('server.cjs', output, server.url)
  })
})
