import { PGlite } from '@electric-sql/pglite'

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
