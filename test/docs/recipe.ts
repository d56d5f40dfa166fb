import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { codeOf, type Edits, edit } from '../support/docs/blocks.mjs'
import { root } from '../support/package/packed.ts'

/** The recipes that the manual links to instead of printing them. */
const FILES: Readonly<Record<string, string>> = {
  switchOffRemoved: 'examples/tenant-operations/switch-off-removed.ts',
  hasBacklog: 'examples/tenant-operations/has-backlog.ts',
  saveAndSend: 'examples/tenant-operations/save-and-send.ts',
  eraseTenant: 'examples/tenant-operations/erase-tenant.ts',
}

/** Imports a recipe as a module, with some texts replaced. */
export async function importRecipe(name: string, edits: Edits = {}) {
  const path = FILES[name]
  const source = edit(path ? readFileSync(join(root, path), 'utf8') : codeOf(name), edits)
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-recipe-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'junction')
  const file = join(folder, 'recipe.ts')
  writeFileSync(file, source)
  return await import(file)
}
