// Compiles the Redis scripts into a TypeScript module, so that they survive bundlers. Each script
// gets its SHA-1 and the names of its arguments, which are read from its header.
import { createHash } from 'node:crypto'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { basename, join, relative } from 'node:path'

function readLua(path) {
  const text = readFileSync(path, 'utf8').replaceAll('\r\n', '\n')
  const file = relative(process.cwd(), path)
  // Only lines are looked at below, so nothing may span lines: a comment-like line inside a long
  // string would be dropped.
  if (/\[=*\[/.test(text)) throw new Error(`${file}: write no [[ ]] strings or comments.`)
  if (/\\$/m.test(text)) throw new Error(`${file}: end no line with a backslash.`)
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
  if (sentence.includes('*/')) throw new Error(`${lua.file}: write no */ in the first sentence.`)
  return sentence
}

/** The names after "KEYS:" or "ARGV:"; a line that ends with a comma goes on in the next. */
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
        `${lua.file}: "${name}" in ${table} is no plain name (only the last may end in "...").`,
      )
    }
  })
  if (new Set(names).size !== names.length) {
    throw new Error(`${lua.file}: ${table} names one thing twice.`)
  }
  return names
}

/** The numbers that includes give a name to, `local LINE_TTL = 60000`, and who declares them. */
function constantsIn(includes) {
  const constants = new Map()
  for (const from of luaFiles(includes)) {
    for (const line of readLua(join(includes, `${from}.lua`)).lines) {
      const [, name, value] = /^local ([A-Z][A-Z_]+) = (\d+)$/.exec(line) ?? []
      if (name !== undefined) constants.set(name, { value, from })
    }
  }
  return constants
}

/**
 * What stands in front of an include may name its numbers: a short form of the general code does
 * without the time that it takes to declare them.
 */
function withNumbers(line, constants, done) {
  return line.replace(/\b[A-Z][A-Z_]+\b/g, (name) => {
    const constant = constants.get(name)
    return constant === undefined || done.has(constant.from) ? name : constant.value
  })
}

/**
 * The pieces of a file, each include in place and once, without comments, indentation and blank
 * lines. `from` is the file that a piece is a part of. `-- @script name` inserts another script
 * exactly as it is sent on its own, with its includes.
 */
function piecesOf(lua, includes, done, open = [], constants = constantsIn(includes)) {
  const pieces = []
  let piece
  for (const line of lua.lines) {
    const script = /^\s*--\s*@script\s+(\S+)\s*$/.exec(line)?.[1]
    if (script !== undefined) {
      const path = join(includes, '..', `${script}.lua`)
      if (!existsSync(path)) throw new Error(`${lua.file}: there is no script "${script}".`)
      pieces.push(...piecesOf(readLua(path), includes, new Set(), [], constants))
      piece = undefined
      continue
    }
    const name = /^\s*--\s*@include\s+(\S+)\s*$/.exec(line)?.[1]
    if (name === undefined) {
      if (line.trim() === '' || /^\s*--/.test(line)) continue
      if (!piece) pieces.push((piece = { from: basename(lua.file, '.lua'), text: '' }))
      piece.text += `${withNumbers(line.trim(), constants, done)}\n`
      continue
    }
    // Also where the include came before: the pieces are to be the same in every script.
    piece = undefined
    const path = join(includes, `${name}.lua`)
    if (!existsSync(path)) throw new Error(`${lua.file}: there is no include "${name}".`)
    if (open.includes(name)) {
      throw new Error(`${lua.file}: includes go round: ${[...open, name].join(' -> ')}.`)
    }
    if (done.has(name)) continue
    done.add(name)
    const included = readLua(path)
    sentenceOf(included)
    pieces.push(...piecesOf(included, includes, done, [...open, name], constants))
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

function readScript(lua, name, includes, used) {
  const sentence = sentenceOf(lua)
  const keys = namesOf(lua, 'KEYS')
  const args = namesOf(lua, 'ARGV')
  const done = new Set()
  const pieces = piecesOf(lua, includes, done)
  const source = pieces.map(({ text }) => text).join('')
  for (const include of done) used.add(include)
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

/** The constants of the pieces that several scripts have: by text, so that each stands once. */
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

/** What a script puts together is what is sent, and what its SHA-1 was computed from. */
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

/** Returns the module for a folder of scripts. */
export function embedLua(lua) {
  const includes = join(lua, 'includes')
  const names = luaFiles(lua)
  if (names.length === 0) throw new Error(`${relative(process.cwd(), lua)}: no .lua files.`)
  const used = new Set()
  const scripts = names.map((name) =>
    readScript(readLua(join(lua, `${name}.lua`)), name, includes, used),
  )
  const unused = luaFiles(includes).filter((name) => !used.has(name))
  if (unused.length > 0) throw new Error(`No script includes ${unused.join(', ')}: delete it.`)
  const shared = sharedPieces(scripts)
  return [
    '// Generated from lua/ by scripts/embed.mjs. Do not edit.',
    "import type { Script } from './script.ts'",
    '',
    ...[...shared].map(([text, name]) => `const ${name} = \`${escaped(text)}\`\n`),
    ...scripts.map((script) => render(script, shared)),
  ].join('\n')
}
