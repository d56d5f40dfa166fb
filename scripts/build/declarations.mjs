import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'
import { parseSync, Visitor } from 'rolldown/utils'

/**
 * Copies the declarations that the entry points export or refer to. The others describe internal
 * code, and would add 100 kB to the package.
 * @param {string[]} entryFiles
 * @param {string} from
 * @param {string} to
 */
export function copyDeclarations(entryFiles, from, to) {
  const files = new Map()
  const kept = new Set()
  /** Keeps the statements of a file that declare `name`, or all of them, and what they use. */
  function keep(file, name) {
    if (!files.has(file)) files.set(file, readStatements(file))
    for (const statement of files.get(file)) {
      // Statements without a name, such as `export {}`, affect the whole file.
      const { names, uses } = statement
      const isWanted = name === undefined || names.length === 0 || names.includes(name)
      if (!isWanted || kept.has(statement)) continue
      kept.add(statement)
      for (const use of uses) keep(use.file, use.name)
    }
  }
  for (const file of entryFiles) keep(file)
  for (const [file, statements] of files) {
    const copy = join(to, relative(from, file))
    const texts = statements.filter((statement) => kept.has(statement)).map(({ text }) => text)
    mkdirSync(dirname(copy), { recursive: true })
    writeFileSync(copy, `${texts.join('').trim()}\n`)
  }
}

/** Splits a file into statements, each with its comment and the names that it declares and uses. */
function readStatements(file) {
  const code = readFileSync(file, 'utf8')
  const { program, comments } = parseSync(file, code)
  const headerEnd = comments.findLast(({ value }) => value.startsWith('/ <reference'))?.end ?? 0
  const statements = program.body.map((node, index) => ({
    text: code.slice(program.body[index - 1]?.end ?? headerEnd, node.end),
    names: declaredNames(node),
    uses: usedNames(file, { ...program, body: [node] }),
  }))
  return [{ text: code.slice(0, headerEnd), names: [], uses: [] }, ...statements]
}

function declaredNames(node) {
  if (node.type === 'ExportDefaultDeclaration') return ['default']
  if (node.specifiers?.length > 0) {
    return node.specifiers.map(({ local, exported }) => (exported ?? local).name)
  }
  const declaration = node.declaration ?? node
  if (declaration.kind === 'global') return []
  return (declaration.declarations ?? [declaration]).flatMap(({ id }) => id?.name ?? [])
}

/** Every identifier counts as a use, which may keep too much but never too little. */
function usedNames(file, program) {
  const uses = []
  const useFrom = ({ value }, name) => {
    if (!value.startsWith('.')) return
    uses.push({ file: `${join(dirname(file), value).slice(0, -'.ts'.length)}.d.ts`, name })
  }
  const [{ source, specifiers = [] }] = program.body
  if (!source) {
    new Visitor({
      Identifier: ({ name }) => uses.push({ file, name }),
      TSImportType: (node) => useFrom(node.source, node.qualifier?.name),
    }).visit(program)
  } else if (specifiers.length === 0) {
    useFrom(source)
  } else {
    for (const { type, imported, local } of specifiers) {
      useFrom(source, type === 'ExportSpecifier' ? local.name : imported?.name)
    }
  }
  return uses
}
