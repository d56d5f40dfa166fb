// Compiles the PostgreSQL schema into a TypeScript module, so that it survives bundlers.
//
// Names are resolved here because PL/pgSQL would evaluate each declared constant on every call.
// The syntax is borrowed from psql:
//
//   \set name text    defines a name for the rest of the file
//   :name             is replaced by that text, verbatim
//   \ir path          includes a file, relative to this one
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join, relative } from 'node:path'

/** Matches string literals and casts too, so that nothing in them is taken for a name. */
const TOKEN = /\bE'(?:\\.|[^'\\])*'|'[^']*'|::|(?<comment>--.*)|:(?<name>[a-z_]\w*)/gi

const read = (path) => readFileSync(path, 'utf8').replaceAll('\r\n', '\n')

/** Returns plain SQL without comments, and adds the file's definitions to `names`. */
function expand(path, names) {
  const lines = read(path).split('\n')
  const expanded = lines.map((source, index) => {
    const fail = (problem) => {
      throw new Error(`${relative(process.cwd(), path)}:${index + 1}: ${problem}.`)
    }
    const substitute = (token, comment, name) => {
      if (comment) return ''
      return name ? (names.get(name) ?? fail(`:${name} is not defined`)) : token
    }
    const line = source.replace(TOKEN, substitute).trimEnd()
    // Users run the schema through clients that replace these even inside a literal.
    if (/\?|\$[\d$]/.test(line)) fail('clients mistake ?, $1 and $$ for placeholders')
    if (!line.startsWith('\\')) return line
    const [, include] = /^\\ir (\S+)$/.exec(line) ?? []
    if (include) return expand(join(dirname(path), include), names)
    const [, name, text] = /^\\set (\w+) (.+)$/.exec(line) ?? fail('invalid directive')
    if (names.has(name)) fail(`:${name} is already defined`)
    names.set(name, text)
    return ''
  })
  return expanded.filter(Boolean).join('\n')
}

/**
 * Returns the module for a folder of SQL files.
 * @param {string} sqlFolder
 * @returns {string}
 */
export function embedSql(sqlFolder) {
  const constants = new Map()
  expand(join(sqlFolder, 'includes/constants.sql'), constants)
  const declare = (name, files) => {
    const sql = files.map((file) => expand(join(sqlFolder, file), new Map(constants))).join('\n\n')
    return `export const ${name}: string = \`\n${sql.replace(/[\\`]|\$(?=\{)/g, '\\$&')}\n\`\n`
  }
  const functions = readdirSync(join(sqlFolder, 'functions'))
    .filter((file) => file.endsWith('.sql'))
    .sort()
    .map((file) => `functions/${file}`)
  return [
    '// Generated from sql/ by scripts/build/embed.mjs. Do not edit.',
    declare('TABLES', ['tables.sql']),
    declare('RECOVERY_TABLES', ['recovery-tables.sql']),
    declare('FUNCTIONS', functions),
    declare('UPGRADE', ['upgrade.sql']),
  ].join('\n')
}
