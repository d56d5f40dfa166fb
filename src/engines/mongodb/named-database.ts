/** Without a name, the driver uses one database for every application on the server. */
import type { Client, Db } from './driver.ts'

const DEFAULT_DATABASE = 'test'
const NAMES_DEFAULT = /^[^/]*\/\/[^/?]*\/test|[?&]dbName=test/i

/** These always log in to `$external`, whichever database the URL names. */
const EXTERNAL_MECHANISM = /^(GSSAPI|MONGODB-(X509|AWS|OIDC))$/

const PROBLEM =
  'names no database, so it would share locks, results and jobs with every other application ' +
  'on the server that names none.'
const EXISTING_DATA =
  `If Holdfast has already run this way, its data is in "${DEFAULT_DATABASE}": name that to keep ` +
  'it, or stop all processes before you choose another.'

/** Throws if the URL from which Holdfast has created `client` names no database. */
export function checkUrlNamesDatabase(client: Client, url: string): void {
  if (!usesDefault(client.db(), url)) return
  throw new TypeError(
    `The MongoDB URL ${PROBLEM} Add your application's database, as in mongodb://host/shop` +
      `${loginAdvice(client)}. ${EXISTING_DATA}`,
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
function loginAdvice({ options }: Client): string {
  const { credentials, userSpecifiedAuthSource, srvHost } = options
  if (!credentials || userSpecifiedAuthSource || EXTERNAL_MECHANISM.test(credentials.mechanism)) {
    return ''
  }
  const advice = `, and the parameter authSource=${encodeURIComponent(credentials.source)}`
  return srvHost ? `${advice}, unless its DNS record sets one` : advice
}
