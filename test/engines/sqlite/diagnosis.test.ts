// @module-tag isolated
import { chmodSync, rmSync, writeFileSync } from 'node:fs'
import { connect, type Finding } from 'holdfast'
import { afterEach, describe, expect, it } from 'vitest'
import { fileFindings, observe } from '../../../src/engines/sqlite/diagnosis.ts'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { until } from '../../support/until.ts'
import { scratch } from './support.ts'

/** Omits latency findings, which depend on the machine's load. */
const summarize = (findings: readonly Finding[]): string[] =>
  findings
    .filter(({ code }) => !code.includes('latency'))
    .map(({ severity, code }) => `${severity} ${code}`)

describe('diagnose on SQLite', () => {
  const warnings: Error[] = []
  const onWarning = (warning: Error): number => warnings.push(warning)

  afterEach(() => {
    process.off('warning', onWarning)
    warnings.length = 0
  })

  it('reports nothing for a healthy file, and leaves no lock behind', async () => {
    using files = scratch()
    await using holdfast = await connect(`sqlite:${files.path}`)
    // The version of SQLite depends on the Node.js that runs the test.
    const findings = summarize(await holdfast.diagnose())
    expect(findings.filter((one) => one !== 'warning sqlite-version')).toEqual([])
    expect((await holdfast.list()).names).toEqual([])
  })

  it('reports a file or folder that other users can write to', { tags: ['posix'] }, async () => {
    using files = scratch()
    await using holdfast = await connect(`sqlite:${files.path}`)
    chmodSync(files.path, 0o660)
    expect(summarize(await holdfast.diagnose())).toEqual(['note file-rights'])
    chmodSync(files.path, 0o666)
    expect(summarize(await holdfast.diagnose())).toEqual(['danger file-rights'])
    chmodSync(files.path, 0o600)
    chmodSync(files.folder, 0o777)
    expect(summarize(await holdfast.diagnose())).toEqual(['danger file-rights'])
    // Like /tmp: other users can add files, but cannot replace this one.
    chmodSync(files.folder, 0o1777)
    expect(summarize(await holdfast.diagnose())).toEqual([])
  })

  it('emits a warning when it opens a world-writable file', { tags: ['posix'] }, async () => {
    using files = scratch()
    await (await connect(`sqlite:${files.path}`)).close()
    chmodSync(files.path, 0o666)
    process.on('warning', onWarning)
    await using holdfast = await connect(`sqlite:${files.path}`)
    await until(() => warnings.length > 0, { what: 'the warning' })
    expect(warnings).toMatchObject([{ name: 'HoldfastWarning', code: 'file-rights' }])
    expect(holdfast.engine.name).toBe('sqlite')
  })

  it('reports a file that cannot be opened', { tags: ['posix'] }, async () => {
    using files = scratch()
    await using holdfast = await connect(`sqlite:${files.path}`)
    await using late = await connect(`sqlite:${files.path}`, { requestTimeoutMs: 300 })
    await holdfast.close()
    rmSync(files.folder, { recursive: true })
    writeFileSync(files.folder, 'in the way')
    expect(summarize(await late.diagnose())).toEqual(['danger unreachable'])
  })

  it('checks the SQLite version, file system, free space and file watching', async () => {
    using files = scratch()
    await using holdfast = await connect(`sqlite:${files.path}`)
    expect(holdfast.engine.name).toBe('sqlite')
    const healthy = observe(loadBinding(), files.path, true)
    expect(healthy.freeBytes).toBeGreaterThan(0)
    expect(healthy.sqliteVersion).toMatch(/^3\.\d+\.\d+$/)
    const codes = (change: Partial<typeof healthy>): string[] =>
      summarize(fileFindings({ ...healthy, sqliteVersion: '3.51.3', ...change }))
    expect(codes({})).toEqual([])
    expect(codes({ sqliteVersion: '4.0.0' })).toEqual([])
    expect(codes({ sqliteVersion: '3.52.0' })).toEqual([])
    for (const sqliteVersion of ['3.44.6', '3.50.7']) expect(codes({ sqliteVersion })).toEqual([])
    for (const sqliteVersion of ['3.51.2', '3.50.6', '3.46.9', '3.44.5']) {
      expect(codes({ sqliteVersion })).toEqual(['warning sqlite-version'])
    }
    expect(codes({ fileSystem: 'fuse.encfs' })).toEqual(['warning file-system'])
    expect(codes({ fileSystem: 'ext4' })).toEqual([])
    expect(codes({ freeBytes: 1_000_000 })).toEqual(['warning disk-space'])
    expect(codes({ blockBytes: 1024 })).toEqual(['warning small-blocks'])
    expect(codes({ watched: false })).toEqual(['note no-watch'])
    expect(codes({ fileMode: undefined, folderMode: undefined })).toEqual([])
  })
})
