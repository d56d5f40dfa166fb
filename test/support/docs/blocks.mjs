/** Finds the project's code blocks by name, so that a block can move to another heading or page. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { findFiles } from '../../../scripts/build/find-files.mjs'
import { parseBlocks } from './fences.mjs'

/** @typedef {import('./fences.mjs').Block} Block */
/** @typedef {Readonly<Record<string, string>> | readonly (readonly [string | RegExp, string])[]} Edits */

const root = fileURLToPath(new URL('../../..', import.meta.url))

/** @type {Block[] | undefined} */
let cached

/**
 * Every Markdown page, except the API reports and the site's copies.
 * @returns {string[]}
 */
export function allPages() {
  const ignore = ['**/{dist,dist.new}', 'docs/{api,site}/**']
  return findFiles(root, '**/*.md', ignore)
}

/**
 * @param {string} page The path from the project's root.
 * @returns {string}
 */
export function readPage(page) {
  return readFileSync(join(root, page), 'utf8')
}

/**
 * For a test that checks every block of a page.
 * @param {string} page
 * @returns {Block[]}
 */
export function blocksOn(page) {
  return parseBlocks(readPage(page), page)
}

/**
 * For a test that checks every block.
 * @returns {readonly Block[]}
 */
export function allBlocks() {
  cached ??= allPages().flatMap(blocksOn)
  return cached
}

/**
 * @param {string} name
 * @param {readonly Block[]} blocks
 * @returns {Block}
 */
function findBlock(name, blocks) {
  const found = blocks.filter((block) => block.name === name)
  const [block] = found
  if (block === undefined) throw new Error(`No code block has name=${name} after its language.`)
  if (found.length > 1) {
    const places = found.map(({ place }) => place).join(', ')
    throw new Error(`Several code blocks have name=${name}: ${places}.`)
  }
  return block
}

/**
 * The code of the block whose fence has `name=<name>`. Throws unless there is exactly one.
 * @param {string} name
 * @param {readonly Block[]} blocks
 * @returns {string}
 */
export function codeOf(name, blocks = allBlocks()) {
  return findBlock(name, blocks).code
}

/**
 * The text of the page that has this block, for a test of the prose that explains it.
 * @param {string} name
 * @returns {string}
 */
export function pageWith(name) {
  return readPage(findBlock(name, allBlocks()).page)
}

/**
 * Makes a reader's edits in order, and throws if a text to replace is absent. An edit replaces the
 * first occurrence, or each one with `all`. `$&` and `$1` work only after a pattern.
 * @param {string} code
 * @param {Edits} edits
 * @param {{ all?: boolean }} options
 * @returns {string}
 */
export function edit(code, edits, { all = false } = {}) {
  let edited = code
  for (const [from, to] of Array.isArray(edits) ? edits : Object.entries(edits)) {
    const isPresent = typeof from === 'string' ? edited.includes(from) : edited.search(from) !== -1
    if (!isPresent) throw new Error(`Cannot replace ${from}, which is not in:\n${edited}`)
    const replacement = typeof from === 'string' ? to.split('$').join('$$') : to
    edited = all ? edited.replaceAll(from, replacement) : edited.replace(from, replacement)
  }
  return edited
}
