import { spawnSync } from 'node:child_process'
import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import { expect } from 'vitest'
import { blocksOn, codeOf } from '../docs/blocks.mjs'
import { cleanEnvironment, entryPoints, peers, root, run } from './packed.ts'

/** Every TypeScript block of the READMEs and the first guide is a module of its own. */
function readmeExamples(): string[] {
  return ['README.md', 'README.zh-CN.md', 'docs/guides/getting-started.md']
    .flatMap(blocksOn)
    .filter(({ language }) => language === 'ts')
    .map(({ code }) => code)
}

function link(folder: string, target: string, name: string): void {
  const path = join(folder, 'consumer/node_modules', name)
  mkdirSync(dirname(path), { recursive: true })
  symlinkSync(target, path, 'dir')
}

/**
 * A project that uses the package as the README shows, with the clients a user may have. It gets
 * the NestJS of the project `nestjs`.
 */
export function writeConsumer(folder: string, alone: string, nestjs: string = root): void {
  const consumer = join(folder, 'consumer')
  mkdirSync(consumer)
  writeFileSync(join(consumer, 'package.json'), '{ "type": "module" }\n')
  // A copy, because its types resolve the optional peers from their real path.
  cpSync(join(alone, 'node_modules/holdfast'), join(consumer, 'node_modules/holdfast'), {
    recursive: true,
  })
  for (const name of ['ioredis', 'redis', '@types/node', '@nestjs/core', ...Object.values(peers)])
    link(folder, join(name.startsWith('@nestjs/') ? nestjs : root, 'node_modules', name), name)
  readmeExamples().forEach((code, index) => {
    writeFileSync(join(consumer, `example-${index + 1}.ts`), `${code}export {}\n`)
  })
  const imports = entryPoints.map(
    (entryPoint, index) => `import * as entry${index} from '${entryPoint}'`,
  )
  const uses = entryPoints.map((_, index) => `entry${index}`)
  writeFileSync(
    join(consumer, 'entry-points.ts'),
    `${imports.join('\n')}\nexport const entryPoints: object[] = [${uses.join(', ')}]\n`,
  )
  const modern = { target: 'es2022', lib: ['es2023', 'esnext.disposable'], types: ['node'] }
  const common = { ...modern, strict: true, pretty: false }
  // The strictest settings of a CommonJS-only project.
  const commonjs = {
    ...common,
    module: 'commonjs',
    moduleResolution: 'node10',
    skipLibCheck: false,
    exactOptionalPropertyTypes: true,
    esModuleInterop: true,
  }
  const settings = {
    nodenext: { ...common, module: 'nodenext', skipLibCheck: false, noEmit: true },
    bundler: { ...common, module: 'esnext', moduleResolution: 'bundler', noEmit: true },
    commonjs,
    // The replacement for `node10` in newer compilers.
    'commonjs-bundler': { ...commonjs, moduleResolution: 'bundler' },
  }
  writeTypelessConsumer(folder, common)
  for (const [name, compilerOptions] of Object.entries(settings)) {
    const include = [name.startsWith('commonjs') ? 'commonjs/*.ts' : '*.ts']
    writeFileSync(join(consumer, `${name}.json`), JSON.stringify({ compilerOptions, include }))
  }
  mkdirSync(join(consumer, 'commonjs'))
  writeFileSync(join(consumer, 'commonjs/package.json'), '{}\n')
  writeFileSync(join(consumer, 'commonjs/use.ts'), commonjsCode)
  writeDomConsumer(folder)
}

/** A project with the compiler's defaults: DOM types, and no Node types. */
function writeTypelessConsumer(folder: string, common: object): void {
  const consumer = join(folder, 'consumer')
  mkdirSync(join(consumer, 'typeless'))
  writeFileSync(join(consumer, 'typeless/first.ts'), codeOf('readmeFirstLock'))
  // These use Node's types: an EventEmitter, and the request and response of node:http.
  const without = entryPoints.filter(
    (entryPoint) => !['holdfast/redlock', 'holdfast/ui'].includes(entryPoint),
  )
  const lines = without.map(
    (entryPoint, index) => `export * as entry${index} from '${entryPoint}'\n`,
  )
  writeFileSync(join(consumer, 'typeless/entry-points.ts'), lines.join(''))
  const lib = ['es2023', 'esnext.disposable', 'dom']
  const own = { module: 'nodenext', skipLibCheck: false, noEmit: true, types: [], lib }
  const settings = { compilerOptions: { ...common, ...own }, include: ['typeless/*.ts'] }
  writeFileSync(join(consumer, 'typeless.json'), JSON.stringify(settings))
}

/** Imports every entry point, to check its types and its CommonJS build. */
const commonjsCode = `
${entryPoints.map((name, index) => `import * as entry${index} from '${name}'`).join('\n')}
import { connect, type Holdfast, HoldfastError } from 'holdfast'
import { memory } from 'holdfast/memory'
import Redlock from 'holdfast/redlock'

export const entryPoints: object[] = [${entryPoints.map((_, index) => `entry${index}`).join(', ')}]

async function use(holdfast: Holdfast): Promise<string> {
  const held: boolean = await holdfast.mutex('m').run((lease) => lease.held, { timeoutMs: 5 })
  await holdfast.close()
  const refused: unknown = await connect('nobody:').catch((error: unknown) => error)
  return [held, refused instanceof HoldfastError, memory().name, typeof Redlock].join()
}
void connect('memory:').then(use).then(console.log)
`

/** Code that was written for `navigator.locks`, with the types of the platform. */
const domCode = `
import { memory } from 'holdfast/memory'
import { createHoldfast } from 'holdfast'
import { webLocks } from 'holdfast/web-locks'

const ours = webLocks(createHoldfast({ engine: memory() }))
export const locks: LockManager = ours
const options: LockOptions = { mode: 'shared', signal: new AbortController().signal }
const callback = async (lock: Lock | null): Promise<number> => lock?.name.length ?? 0
export const result = locks.request('a', options, callback)
export const same: Promise<number> = ours.request('a', options, callback)
export const short: Promise<string> = ours.request('a', (lock) => lock?.mode ?? 'none')
export const state: Promise<LockManagerSnapshot> = ours.query()
export const pass: typeof navigator.locks.query = () => ours.query()
`

function writeDomConsumer(folder: string): void {
  const consumer = join(folder, 'consumer')
  mkdirSync(join(consumer, 'dom'))
  writeFileSync(join(consumer, 'dom/web-locks.ts'), domCode)
  const settings = JSON.parse(readFileSync(join(consumer, 'bundler.json'), 'utf8')) as {
    compilerOptions: { lib: string[] }
  }
  settings.compilerOptions.lib.push('dom')
  writeFileSync(join(consumer, 'dom.json'), JSON.stringify({ ...settings, include: ['dom/*.ts'] }))
}

/** The compiler's errors in the examples or in this package, ignoring other packages' types. */
export function typeErrors(folder: string, compiler: string, project: string): string[] {
  const api = join(compiler, 'lib/typescript.js')
  const command = existsSync(api)
    ? [join(root, 'test/support/package/compile.mjs'), api]
    : [join(compiler, 'bin/tsc'), '-p']
  const { stdout, stderr, error } = spawnSync(process.execPath, [...command, `${project}.json`], {
    cwd: join(folder, 'consumer'),
    encoding: 'utf8',
    env: cleanEnvironment(),
  })
  if (error) throw error
  if (stderr.trim() !== '') return [stderr]
  return stdout.split('\n').filter((line) => {
    const file = /^(?<file>.+?)\(\d+,\d+\): error/.exec(line)?.groups?.['file']
    if (file === undefined) return line.startsWith('error')
    return !/node_modules\/(?!holdfast\/)/.test(file)
  })
}

export function expectCommonjsToRun(folder: string, compiler: string, project: string): void {
  expect(typeErrors(folder, compiler, project)).toEqual([])
  const file = join(folder, 'consumer/commonjs/use.js')
  expect(run(process.execPath, [file], folder)).toBe('true,true,memory,function\n')
  rmSync(file)
}
