import { setFlagsFromString } from 'node:v8'
import { PGlite } from '@electric-sql/pglite'

// The tests run too few statements to repay the optimizing compiler.
setFlagsFromString('--liftoff-only')

let template: Promise<Blob> | undefined

/** Starts an empty PGlite from a copy of a data directory, because `initdb` takes seconds. */
export async function startPglite(): Promise<PGlite> {
  template ??= initialize()
  return await PGlite.create({ loadDataDir: await template })
}

async function initialize(): Promise<Blob> {
  await using client = await PGlite.create()
  return await client.dumpDataDir('none')
}
