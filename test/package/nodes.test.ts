// @module-tag full
// @module-tag redis
// @module-tag runtimes
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { obtainNode } from '../../scripts/install/nodes.mjs'
import { entryPoints, installAlone, pack, peers, root, run } from '../support/package/packed.ts'
import { NODE_VERSIONS } from '../support/package/runtimes.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'

const folder = mkdtempSync(join(tmpdir(), 'holdfast-nodes-'))
const alone = join(folder, 'alone')

/** Checks that every entry point exports identical values to `import` and `require`. */
const loadEntryPoints = `
const entryPoints = ${JSON.stringify(entryPoints)}
const open = async () => {
  for (const entryPoint of entryPoints) {
    const required = require(entryPoint)
    const imported = await import(entryPoint)
    const names = Object.keys(required)
    if (names.length === 0) throw new Error(entryPoint + ' is empty')
    if (names.sort().join() !== Object.keys(imported).sort().join()) throw new Error(entryPoint)
    const other = names.filter((name) => required[name] !== imported[name])
    if (other.length > 0) throw new Error(entryPoint + ' gives two of ' + other)
  }
  console.log(process.version)
}
open()
`

/** Acquires one lock with each method, on the engine whose URL is the argument. */
const useLocks = `
const { connect, LeaseLostError } = require('holdfast')
const use = async () => {
  const holdfast = await connect(process.argv[2])
  const mutex = holdfast.mutex('report')
  const first = await mutex.run(async ({ fence, held }) => held && fence)
  const lease = await mutex.acquire({ timeoutMs: 5000 })
  const taken = await mutex.tryAcquire()
  const freed = await lease.release()
  await holdfast.close()
  console.log(holdfast.engine.name, taken === null && freed && lease.fence > first)
}
use()
`

describe.each(NODE_VERSIONS)('on Node %s', (version) => {
  let node = ''

  beforeAll(async () => {
    node = await obtainNode(version)
  })

  it('loads every entry point with import and with require', () => {
    expect(run(node, ['load-entry-points.cjs'], alone).trim()).toMatch(
      new RegExp(`^v${version}\\b`),
    )
  })

  it('acquires a lock on SQLite', () => {
    const url = `sqlite:${join(folder, `locks-${version}.db`)}`
    expect(run(node, ['use-locks.cjs', url], alone)).toBe('sqlite true\n')
  })

  it('acquires a lock on Redis', () => {
    expect(run(node, ['use-locks.cjs', server.url], alone)).toBe('redis true\n')
  })
})

let server: RunningServer

beforeAll(async () => {
  installAlone(pack(folder).tarball, alone)
  for (const peer of [...Object.values(peers), '@nestjs/core']) link(peer)
  writeFileSync(join(alone, 'load-entry-points.cjs'), loadEntryPoints)
  writeFileSync(join(alone, 'use-locks.cjs'), useLocks)
  server = await startServer()
})

afterAll(async () => {
  await server.stop()
  rmSync(folder, { recursive: true, force: true })
})

/** Links an optional peer dependency into the project. */
function link(name: string): void {
  const path = join(alone, 'node_modules', name)
  mkdirSync(dirname(path), { recursive: true })
  symlinkSync(join(root, 'node_modules', name), path, 'dir')
}
