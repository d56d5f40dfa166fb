// Compiles the Redis scripts into a TypeScript module, so that they survive bundlers. Each script
// gets its SHA-1 and the names of its arguments, which are read from its header.
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { basename, join, relative } from 'node:path'

function readLua(path) {
  const text = readFileSync(path, 'utf8').replaceAll('\r\n', '\n')
  const file = relative(process.cwd(), path)
  // Files are processed line by line, so nothing may span lines: a comment-like line inside a long
  // string would be dropped.
  if (/\[=*\[/.test(text)) throw new Error(`${file}: [[ ]] strings and comments are not supported.`)
  if (/\\$/m.test(text)) throw new Error(`${file}: a line must not end with a backslash.`)
  return { file, lines: text.split('\n') }
}

/** The comment lines at the top of a file, without their dashes. */
function headerOf({ lines }) {
  const start = lines[0]?.startsWith('#!') ? 1 : 0
  const end = lines.findIndex((line, at) => at >= start && !line.startsWith('--'))
  return lines.slice(start, end === -1 ? lines.length : end).map((line) => line.slice(2).trim())
}

function sentenceOf(lua) {
  const prose = []
  for (const line of headerOf(lua)) {
    if (line === '' || /^([A-Z]+:|@include\b)/.test(line)) break
    prose.push(line)
  }
  const sentence = /^.+?[.](?=\s|$)/.exec(prose.join(' '))?.[0]
  if (!sentence) {
    throw new Error(`${lua.file}: begin with a comment of one sentence that ends in a full stop.`)
  }
  if (sentence.includes('*/'))
    throw new Error(`${lua.file}: the first sentence must not contain */.`)
  return sentence
}

/** The names after "KEYS:" or "ARGV:"; a line that ends with a comma continues on the next. */
function namesOf(lua, table) {
  const header = headerOf(lua)
  const first = header.findIndex((line) => line.startsWith(`${table}:`))
  const again = header.findLastIndex((line) => line.startsWith(`${table}:`))
  if (first === -1 || first !== again) {
    throw new Error(
      `${lua.file}: the header needs one line "-- ${table}: first, second", empty after the colon for none.`,
    )
  }
  let list = header[first].slice(table.length + 1).trim()
  for (let next = first + 1; list.endsWith(',') && next < header.length; next++) {
    list += ` ${header[next]}`
  }
  const names = list === '' ? [] : list.split(',').map((name) => name.trim())
  names.forEach((name, at) => {
    const last = at === names.length - 1
    if (!/^[a-z][a-z0-9_]*(\.\.\.)?$/i.test(name) || (name.endsWith('...') && !last)) {
      throw new Error(
        `${lua.file}: "${name}" in ${table} is not a plain name (only the last may end in "...").`,
      )
    }
  })
  if (new Set(names).size !== names.length) {
    throw new Error(`${lua.file}: ${table} repeats a name.`)
  }
  return names
}

const CONSTANT = /^local ([A-Z][A-Z_]+) = (\d+)$/

/** The numbers that includes declare, as in `local QUEUE_TTL = 60000`. */
function constantsIn(includes) {
  const constants = new Map()
  for (const include of luaFiles(includes)) {
    const { file, lines } = readLua(join(includes, `${include}.lua`))
    for (const [, name, value] of lines.map((line) => CONSTANT.exec(line)).filter(Boolean)) {
      if (constants.has(name)) throw new Error(`${file}: another include declares ${name}.`)
      constants.set(name, value)
    }
  }
  return constants
}

/**
 * Replaces `ARGV.name` with `ARGV[n]`, and likewise for `KEYS`, so that names cost nothing at run
 * time. `other.ARGV.name` is that argument's position in the script `other`.
 */
function withPositions(code, lua, includes) {
  return code.replace(/\b(?:(\w+)\.)?(KEYS|ARGV)\.(\w+)/g, (use, script, table, name) => {
    const owner = script ? readLua(join(includes, '..', `${script}.lua`)) : lua
    const position = namesOf(owner, table).indexOf(name) + 1
    if (position === 0) throw new Error(`${lua.file}: ${use} is not in the header.`)
    return script ? position : `${table}[${position}]`
  })
}

/**
 * The pieces of a file, without comments, indentation and blank lines. `from` is the file that a
 * piece comes from. Constants are replaced by their values, so they cost nothing at run time.
 *
 * `-- @include name` inserts an include unless it is `inScope`. An indented one is local to its
 * block. `-- @script name` inserts another script exactly as it is sent on its own.
 */
function piecesOf(lua, context, inScope = new Set(), open = []) {
  const { includes, constants, used } = context
  const pieces = []
  let piece
  for (const line of lua.lines) {
    const [, indent, kind, name] = /^(\s*)--\s*@(include|script)\s+(\S+)\s*$/.exec(line) ?? []
    if (name === undefined) {
      if (line.trim() === '' || /^\s*--/.test(line)) continue
      if (constants.has(CONSTANT.exec(line)?.[1]) && open.length > 0) continue
      if (!piece) pieces.push((piece = { from: basename(lua.file, '.lua'), text: '' }))
      const code = line.trim().replace(/\b[A-Z][A-Z_]+\b/g, (word) => constants.get(word) ?? word)
      piece.text += `${withPositions(code, lua, includes)}\n`
      continue
    }
    // Even a skipped include ends the piece, so that pieces are the same in every script.
    piece = undefined
    const path = join(includes, kind === 'script' ? '..' : '.', `${name}.lua`)
    if (!existsSync(path)) throw new Error(`${lua.file}: there is no ${kind} "${name}".`)
    if (kind === 'script') {
      pieces.push(...piecesOf(readLua(path), context))
      continue
    }
    if (open.includes(name)) {
      throw new Error(`${lua.file}: include cycle: ${[...open, name].join(' -> ')}.`)
    }
    if (inScope.has(name)) continue
    used.add(name)
    const included = readLua(path)
    sentenceOf(included)
    const scope = (indent ? new Set(inScope) : inScope).add(name)
    pieces.push(...piecesOf(included, context, scope, [...open, name]))
  }
  return pieces
}

/** Fails when the body reads an argument that the header does not name. */
function checkArguments(file, body, table, names) {
  if (names.at(-1)?.endsWith('...')) return
  for (const [use, index] of body.matchAll(new RegExp(`\\b${table}\\[\\s*(\\d+)\\s*\\]`, 'g'))) {
    if (Number(index) > names.length || Number(index) < 1) {
      throw new Error(`${file}: reads ${use}, but the header names ${names.length} ${table}.`)
    }
  }
}

function readScript(lua, name, context) {
  const sentence = sentenceOf(lua)
  const keys = namesOf(lua, 'KEYS')
  const args = namesOf(lua, 'ARGV')
  const pieces = piecesOf(lua, context)
  const source = pieces.map(({ text }) => text).join('')
  checkArguments(lua.file, source, 'KEYS', keys)
  checkArguments(lua.file, source, 'ARGV', args)
  return { name, sentence, keys, args, source, pieces }
}

function camelCase(name) {
  if (!/^[a-z][a-z0-9]*(-[a-z0-9]+)*$/.test(name)) {
    throw new Error(`${name}.lua: name the file in kebab-case.`)
  }
  return name.replace(/-(.)/g, (_, letter) => letter.toUpperCase())
}

function luaFiles(folder) {
  if (!existsSync(folder)) return []
  return readdirSync(folder)
    .filter((file) => file.endsWith('.lua'))
    .sort()
    .map((file) => file.slice(0, -'.lua'.length))
}

const quoted = (name) => `'${name}'`
const escaped = (text) => text.replace(/[\\`]|\$(?=\{)/g, '\\$&')

/** Names the pieces that several scripts contain, by their text, so that each is stored once. */
function sharedPieces(scripts) {
  const uses = new Map()
  for (const { text, from } of scripts.flatMap(({ pieces }) => pieces)) {
    uses.set(text, { from, count: (uses.get(text)?.count ?? 0) + 1 })
  }
  const shared = new Map()
  const taken = new Map()
  for (const [text, { from, count }] of uses) {
    if (count === 1) continue
    const part = (taken.get(from) ?? 0) + 1
    taken.set(from, part)
    shared.set(text, `${camelCase(from)}Lua${part === 1 ? '' : part}`)
  }
  return shared
}

/** A template literal that yields exactly the text from which the SHA-1 was computed. */
function template(pieces, shared) {
  const parts = pieces.map(({ text }) =>
    shared.has(text) ? `\${${shared.get(text)}}` : escaped(text),
  )
  return `\`${parts.join('')}\``
}

function render({ name, sentence, keys, args, source, pieces }, shared) {
  return [
    `/** ${sentence} */`,
    `export const ${camelCase(name)}: Script = {`,
    `  name: ${quoted(name)},`,
    `  sha1: ${quoted(createHash('sha1').update(source).digest('hex'))},`,
    `  keys: [${keys.map(quoted).join(', ')}],`,
    `  args: [${args.map(quoted).join(', ')}],`,
    `  source: ${template(pieces, shared)},`,
    '}',
    '',
  ].join('\n')
}

/**
 * Returns the module for a folder of scripts.
 * @param {string} lua
 * @returns {string}
 */
export function embedLua(lua) {
  const includes = join(lua, 'includes')
  const names = luaFiles(lua)
  if (names.length === 0) throw new Error(`${relative(process.cwd(), lua)}: no .lua files.`)
  const context = { includes, constants: constantsIn(includes), used: new Set() }
  const scripts = names.map((name) => readScript(readLua(join(lua, `${name}.lua`)), name, context))
  const unused = luaFiles(includes).filter((name) => !context.used.has(name))
  if (unused.length > 0) throw new Error(`No script includes ${unused.join(', ')}: delete it.`)
  const shared = sharedPieces(scripts)
  return [
    '// Generated from lua/ by scripts/build/embed.mjs. Do not edit.',
    "import type { Script } from './script.ts'",
    '',
    ...[...shared].map(([text, name]) => `const ${name} = \`${escaped(text)}\`\n`),
    ...scripts.map((script) => render(script, shared)),
  ].join('\n')
}
