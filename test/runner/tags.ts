import { readFileSync } from 'node:fs'

/** The tags in a test file, read from its text because set-up runs before any file is loaded. */
export function tagsIn(file: string): string[] {
  const text = readFileSync(file, 'utf8')
  const ofFile = text.match(/(?<=^\/\/ @module-tag )\S+/gm) ?? []
  const lists = text.match(/(?<=\btags: \[)[^\]]*/g) ?? []
  return [...ofFile, ...lists.flatMap((list) => list.match(/(?<=')[\w.-]+(?=')/g) ?? [])]
}
