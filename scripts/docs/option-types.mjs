/** Reads the members and doc comments of the exported types in `src`, for the option reference. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseSync } from 'rolldown/utils'
import { findFiles } from '../build/find-files.mjs'

/**
 * @typedef {object} Member
 * @property {string} name
 * @property {string} type The type as it is written, without `| undefined`.
 * @property {boolean} isOptional
 * @property {string} comment One line of text, and one more for each item of a list.
 * @property {string[]} fields The names of its own members, if its type is an object.
 */

/** @typedef {{ text: string, comments: { value: string, end: number }[] }} Source */

const root = fileURLToPath(new URL('../..', import.meta.url))

/** The Web Locks types are the platform's, and one has the name of a redis-semaphore type. */
const IGNORED = [
  '**/*.{test,generated}.ts',
  'src/{cli,testing}/**',
  'src/compat/web-locks/types.ts',
]

/** The option types that the API reports list. */
export function publicOptionTypes() {
  const folder = join(root, 'docs/api')
  const reports = readdirSync(folder).map((name) => readFileSync(join(folder, name), 'utf8'))
  const found = reports.join('').matchAll(/^export (?:interface|type) (\w+Options)\b/gm)
  return [...new Set([...found].map(([, name]) => name))]
}

/**
 * @param {Source} source
 * @param {number} start
 */
function commentBefore({ text, comments }, start) {
  const comment = comments.findLast(({ end }) => end <= start)
  if (!comment?.value.startsWith('*') || text.slice(comment.end, start).trim() !== '') return ''
  return comment.value
    .replaceAll(/^\s*\*/gm, '')
    .replaceAll(/\s+/g, (space, at, all) =>
      space.includes('\n') && all.startsWith('- ', at + space.length) ? '\n' : ' ',
    )
    .replace('@deprecated', 'Deprecated.')
    .trim()
}

export function readTypes() {
  /** @type {Map<string, { node: any, source: Source }[]>} */
  const declarations = new Map()
  for (const file of findFiles(root, 'src/**/*.ts', IGNORED)) {
    const text = readFileSync(join(root, file), 'utf8')
    const { program, comments } = parseSync(file, text)
    for (const { declaration: node } of program.body) {
      if (!/^TS(Interface|TypeAlias)Declaration$/.test(node?.type)) continue
      const others = declarations.get(node.id.name) ?? []
      declarations.set(node.id.name, [...others, { node, source: { text, comments } }])
    }
  }

  /** A member is the same object in every type that inherits it. @type {Map<object, Member>} */
  const members = new Map()

  /**
   * @param {any} node
   * @param {Source} source
   * @returns {Member}
   */
  function toMember(node, source) {
    const annotation = node.typeAnnotation.typeAnnotation
    const type = source.text.slice(annotation.start, annotation.end)
    const member = members.get(node) ?? {
      name: node.key.name,
      type: type.replaceAll(/readonly | \| undefined$/g, '').replaceAll(/\s+/g, ' '),
      isOptional: node.optional,
      comment: commentBefore(source, node.start),
      fields: /^TS(TypeLiteral|IntersectionType)$/.test(annotation.type)
        ? resolve(annotation, source).map(({ name }) => name)
        : [],
    }
    members.set(node, member)
    return member
  }

  /**
   * @param {any} node
   * @param {Source} source
   * @returns {Member[]}
   */
  function resolve(node, source, inherits = true) {
    switch (node.type) {
      case 'TSInterfaceDeclaration':
        return [...node.extends, node.body].flatMap((part) => resolve(part, source, inherits))
      case 'TSTypeAliasDeclaration':
        return resolve(node.typeAnnotation, source, inherits)
      case 'TSIntersectionType':
        return node.types.flatMap((part) => resolve(part, source, inherits))
      case 'TSInterfaceBody':
      case 'TSTypeLiteral':
        return (node.members ?? node.body)
          .filter((member) => !commentBefore(source, member.start).startsWith('@internal'))
          .map((member) => toMember(member, source))
      default:
        return inherits ? resolveReference(node, source) : []
    }
  }

  /**
   * @param {any} node A type name, or `Pick` or `Omit` of one.
   * @param {Source} source
   * @returns {Member[]}
   */
  function resolveReference(node, source) {
    const { name } = node.typeName ?? node.expression
    if (name !== 'Pick' && name !== 'Omit') return membersOf(name)
    const [base, keys] = node.typeArguments.params
    const names = (keys.types ?? [keys]).map(({ literal }) => literal.value)
    return resolve(base, source).filter((each) => names.includes(each.name) === (name === 'Pick'))
  }

  /**
   * @param {string} reference The name of a type. With `:own`, inherited members are left out.
   * @returns {Member[]}
   */
  function membersOf(reference) {
    const [name = '', own] = reference.split(':')
    const all = declarations.get(name) ?? []
    // Some internal type aliases have the name of a public interface.
    const interfaces = all.filter(({ node }) => node.type === 'TSInterfaceDeclaration')
    const [only, ...others] = interfaces.length > 0 ? interfaces : all
    if (!only || others.length > 0) throw new Error(`src must export exactly one type ${name}.`)
    // The members of a union exclude each other with `name?: undefined` or `name?: false`.
    return resolve(only.node, only.source, own === undefined).filter(
      ({ type }) => type !== 'undefined' && type !== 'false',
    )
  }

  return { membersOf }
}
