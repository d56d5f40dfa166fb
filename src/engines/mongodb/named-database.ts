/** Without a name, the driver uses one database for every application on the server. */
import type { Db } from './driver.ts'

const DEFAULT_DATABASE = 'test'
const NAMES_DEFAULT = /^[^/]*\/\/[^/?]*\/test|[?&]dbName=test/i

/** The login, and what follows the hosts. An @ after a / ? or # shows an unescaped password. */
const URL_PARTS = /^[^/]*\/\/(?:([^/?#@]*)@|(?!.*@))[^/?#@]+([/?][^#]*)?(?:#.*)?$/s

/** These always log in to `$external`, whichever database the URL names. */
const EXTERNAL_MECHANISM = /GSSAPI|X509|AWS|OIDC/i

const PROBLEM =
  'names no database, so it would share locks, results and jobs with every other application ' +
  'on the server that names none.'
const EXISTING_DATA =
  `If Holdfast has already run this way, its data is in "${DEFAULT_DATABASE}": name that to keep ` +
  'it, or stop all processes before you choose another.'

/**
 * Throws if the URL names no database, and leaves a malformed one to the driver. It reads the URL
 * as the driver does, because `createHoldfast` calls it before that is loaded.
 */
export function checkUrlNamesDatabase(url: string): void {
  const parts = URL_PARTS.exec(url)
  if (parts === null) return
  const [, login, rest = ''] = parts
  const { pathname, searchParams } = new URL(`mongodb://host${rest}`)
  const parameters = new Map([...searchParams].map(([name, value]) => [name.toLowerCase(), value]))
  if (pathname.length > 1 || parameters.has('dbname')) return
  throw new TypeError(
    `The MongoDB URL ${PROBLEM} Add your application's database, as in mongodb://host/shop` +
      `${login ? loginAdvice(url, parameters) : ''}. ${EXISTING_DATA}`,
  )
}

/** Throws if the application's client, whose `db()` has returned `db`, names no database. */
export function checkClientNamesDatabase(db: Db): void {
  const url = db.client?.s?.url
  if (url === undefined || !usesDefault(db, url)) return
  throw new TypeError(
    `The MongoClient ${PROBLEM} Pass your application's database, as in client.db('shop'). ` +
      EXISTING_DATA,
  )
}

/** The parsed options do not show whether the name is the driver's default or the user's choice. */
function usesDefault(db: Db, url: string): boolean {
  return db.databaseName === DEFAULT_DATABASE && !NAMES_DEFAULT.test(url)
}

/** A database in the URL would also become the one in which the server looks up the user. */
function loginAdvice(url: string, parameters: ReadonlyMap<string, string>): string {
  const mechanism = parameters.get('authmechanism') ?? ''
  if (parameters.has('authsource') || EXTERNAL_MECHANISM.test(mechanism)) return ''
  const advice = `, and the parameter authSource=${/PLAIN/i.test(mechanism) ? '%24external' : 'admin'}`
  return /^mongodb\+srv:/i.test(url) ? `${advice}, unless its DNS record sets one` : advice
}
