import { readFileSync } from 'node:fs'
import { posix } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, it } from 'vitest'
import { findFiles } from '../../scripts/build/find-files.mjs'
import { codeOf } from '../support/docs/blocks.mjs'
import { cycles, type ImportGraph, importGraph, isWithin, layerViolations } from './imports.ts'
import { LAYERS, WITHOUT_FILE_CYCLES } from './layers.ts'

const fileCycles = (graph: ImportGraph, folder: string): string[] =>
  cycles(graph, (file) => (isWithin(file, folder) ? file : undefined))

/** The embedded Lua and its type are next to the Redis entry point, but below all its folders. */
const EMBEDDED_LUA = /^engines\/redis\/(script|scripts\.generated)\.ts$/

const folderCycles = (graph: ImportGraph): string[] =>
  cycles(graph, (file) => (EMBEDDED_LUA.test(file) ? 'engines/redis/lua' : posix.dirname(file)))

describe('the imports of src', () => {
  const cwd = fileURLToPath(new URL('../../src/', import.meta.url))
  const files = findFiles(cwd, '**/*.{ts,tsx,mts,cts,js,mjs,cjs}', ['**/*.test.ts'])
  const graph = importGraph(
    Object.fromEntries(files.map((file) => [file, readFileSync(cwd + file, 'utf8')])),
  )

  it('follow the layers', () => {
    expect(layerViolations(graph, LAYERS), 'see test/project/layers.ts').toEqual([])
  })

  it('form no cycle between folders', () => {
    expect(folderCycles(graph)).toEqual([])
  })

  it('form no cycle between the files of the listed folders', () => {
    expect(WITHOUT_FILE_CYCLES.flatMap((folder) => fileCycles(graph, folder))).toEqual([])
  })

  it('are drawn in ARCHITECTURE.md, with every top-level folder', () => {
    const drawn = new Set(codeOf('layerDiagram').match(/(?<![\w/])[\w-]+/g))
    const folders = new Set(files.flatMap((file) => /^[^/]+(?=\/)/.exec(file) ?? []))
    expect(folders).toContain('core')
    expect([...folders].filter((folder) => !drawn.has(folder))).toEqual([])
  })

  it('have rules only for paths that exist', () => {
    const scopes = [...Object.entries(LAYERS).flat(2), ...WITHOUT_FILE_CYCLES]
    const paths = scopes.filter((scope) => !scope.includes(':'))
    expect(paths.filter((path) => !files.some((file) => isWithin(file, path)))).toEqual([])
  })
})

describe('the import checks', () => {
  const check = (file: string, text: string): string[] =>
    layerViolations(importGraph({ [file]: text }), LAYERS)

  it.each([
    ['core/owned/a.ts', 'node:fs'],
    ['core/a.ts', 'croner'],
    ['core/a.ts', '../system/clock.ts'],
    ['core/owned/a.ts', '../locks/lock.ts'],
    ['core/locks/a.ts', '../holdfast.ts'],
    ['core/lease/nested/a.ts', '../../acquire/run.ts'],
    ['system/a.ts', 'ioredis'],
    ['engines/quorum/a.ts', '../redis/index.ts'],
    ['engines/shared/a.ts', '../memory/index.ts'],
    ['engines/redis/a.ts', 'holdfast'],
    ['compat/redlock/a.ts', '../web-locks/index.ts'],
    ['schedule/timing/a.ts', 'croner-plus'],
    ['schedule/loop/a.ts', '../families/row.ts'],
    ['schedule/claiming/a.ts', '../loop/runner.ts'],
    ['schedule/families/a.ts', '../fixed/schedule.ts'],
    ['ui/browser/a.tsx', 'node:fs'],
    ['ui/index.ts', './browser/main.tsx'],
    ['cli/a.ts', '../core/lease/lease.ts'],
    ['cli/a.ts', '../ui/index.ts'],
    ['cli/a.ts', '../ui/protocol/views.ts'],
    ['cli/common/ui-server.ts', '../../ui/server/app.ts'],
    ['ui/server/a.ts', '../../schedule/planning/cursor.ts'],
    ['ui/browser/a.tsx', '../../operator/job-control.ts'],
    ['operator/a.ts', '../ui/protocol/views.ts'],
    ['operator/a.ts', '../cli/main.ts'],
  ])('reject that %s imports %s', (file, specifier) => {
    expect(check(file, `import '${specifier}'`)).toEqual([
      expect.stringContaining(`${file} may not import`),
    ])
  })

  it.each([
    "import type { A } from '../cli/a.ts'",
    "export type { A } from '../cli/a.ts'",
    "export * from '../cli/a.ts'",
    "type A = import('../cli/a.ts').A",
    "await import('../cli/a.ts')",
    "require('../cli/a.ts')",
  ])('detect %s', (text) => {
    expect(check('system/a.ts', text)).toEqual(['system/a.ts may not import cli/a.ts'])
  })

  it('reject a computed import, and any dynamic import in the core', () => {
    expect(check('system/a.ts', 'import(name)')).toEqual(['system/a.ts may not import computed'])
    expect(check('core/a.ts', "import('./b.ts')")).toEqual([
      'core/a.ts may not load modules at run time',
    ])
  })

  it.each(['new.ts', 'new/a.ts', 'core/new/a.ts', 'engines/new/a.ts', 'ui/new/a.ts'])(
    'reject %s, which is in no layer',
    (file) => {
      expect(check(file, '')).toEqual([`${file} is in no layer`])
    },
  )

  it('find cycles of type imports between files and between folders', () => {
    const graph = importGraph({
      'a/one.ts': "import type {} from './two.ts'",
      'a/two.ts': "import './one.ts'; import '../b/one.ts'",
      'a/three.ts': '',
      'b/one.ts': "import type {} from '../a/three.ts'",
    })
    expect(fileCycles(graph, 'a')).toEqual(['a/one.ts -> a/two.ts -> a/one.ts'])
    expect(fileCycles(graph, 'b')).toEqual([])
    expect(folderCycles(graph)).toEqual(['a -> b -> a'])
  })
})
