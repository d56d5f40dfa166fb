import { brokenContenders } from './broken.mjs'
import { holdfastContenders } from './holdfast.mjs'
import { mongodbContenders } from './mongodb.mjs'
import { mysqlContenders } from './mysql.mjs'
import { peerContenders } from './peers.mjs'
import { postgresContenders } from './postgres.mjs'
import { rawContenders } from './raw.mjs'
import { sqliteContenders } from './sqlite.mjs'

/**
 * @typedef {object} Lock
 * @property {() => Promise<any>} acquire
 * @property {(grant: any) => Promise<unknown>} release
 *
 * @typedef {object} Client
 * @property {(name: string, signal?: AbortSignal) => Lock} lock `signal` ends a baseline's retries.
 * @property {(name: string) => Promise<unknown>} [create] Called once before a lock's first use.
 * @property {() => Promise<unknown>} close
 * @property {import('holdfast').Holdfast} [holdfast]
 *
 * @typedef {keyof typeof import('../suite/backends.mjs').backends} Engine
 *
 * @typedef {object} Contender
 * @property {string} name Unique for its engine.
 * @property {Engine} engine
 * @property {'baseline' | 'holdfast' | 'against' | 'peer' | 'broken'} kind
 * @property {string} [variantOf] The contender in whose scenarios `--only` can select this one.
 * @property {string} [counterpart] For an `--against` build, the same contender of this build.
 * @property {string} [withDefaults] For Holdfast with options, the same build without them.
 * @property {string} [build] The folder of a build of Holdfast.
 * @property {string[]} [sends] The Redis commands that it sends besides scripts.
 * @property {boolean} [singleCaller] Whether a client supports only one call at a time.
 * @property {(options: object) => void} [setUp] Runs before its processes start.
 * @property {(options: object) => Promise<Client>} open Loads the library and connects.
 */

/** @type {Contender[]} */
export const contenders = [
  ...rawContenders,
  ...sqliteContenders,
  ...holdfastContenders,
  ...peerContenders,
  ...postgresContenders,
  ...mysqlContenders,
  ...mongodbContenders,
  ...brokenContenders,
]

/**
 * @param {Engine} engine
 * @param {string} name
 * @returns {Contender}
 */
export function findContender(engine, name) {
  const found = contenders.find((each) => each.engine === engine && each.name === name)
  if (!found) throw new Error(`Unknown contender "${name}" for ${engine}.`)
  return found
}
