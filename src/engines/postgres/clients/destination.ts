/* The server and database that `pg` selects for a URL. `createHoldfast` uses this without the engine. */

/** As in `pg`, the last value of a parameter applies. */
export function parametersOf(url: string): Readonly<Record<string, string | undefined>> {
  return Object.fromEntries(new URLSearchParams(/\?([^#]*)/.exec(url)?.[1]))
}

export function namesHost(url: string): boolean {
  return !!parametersOf(url)['host'] || !/^[^/]*\/\/([^/?#]*@)?([/?#]|$)/.test(url)
}

/** `pg` accepts an empty host if the query string names a Unix socket. */
function withoutEmptyHost(url: string): string {
  return url.replace(/\/\/[^/]*@\//, '///')
}

export function parse(url: string): URL {
  return new URL(withoutEmptyHost(url))
}

/** Without a path, `pg` selects the database by these, so two users can have different locks. */
export function databaseOf(url: string): string | undefined {
  const path = parse(url).pathname.slice(1)
  const login = /^[^/]*\/\/(?=[^/?#]*@)([^:/?#@]*)/.exec(url)?.[1] ?? ''
  const user = parametersOf(url)['user'] || decode(login, decodeURIComponent)
  return decode(path, decodeURI) || process.env['PGDATABASE'] || user || process.env['PGUSER']
}

/** As in `pg`, a stray % stands for itself. */
function decode(text: string, decoder: (text: string) => string): string {
  try {
    return decoder(text)
  } catch {
    return text
  }
}

/**
 * Throws TypeError for a parameter that takes other clients to another database than `pg`. Applying
 * it instead would separate this process from running ones that ignore it.
 */
export function checkDestination(url: string): void {
  // `checkUrl` explains a malformed URL. The parser's error would show the password.
  if (!URL.canParse(withoutEmptyHost(url))) return
  const selected =
    databaseOf(url) || process.env[process.platform === 'win32' ? 'USERNAME' : 'USER']
  const hasServer = namesHost(url) || !!process.env['PGHOST']
  // For libpq, a + is not a space.
  const { dbname, database, hostaddr, service } = parametersOf(url.replaceAll('+', '%2B'))
  const misleading = Object.entries({
    dbname: dbname && dbname !== selected,
    database: database && database !== selected,
    hostaddr: hostaddr && !hasServer,
    service: service && !(hasServer && parse(url).pathname.length > 1),
  }).flatMap(([name, isMisleading]) => (isMisleading ? [`"${name}"`] : []))
  if (misleading.length === 0) return
  const names = misleading.join(' and ')
  throw new TypeError(
    `The driver pg ignores ${names} in the postgres URL, so the locks would be in another database ` +
      `than the URL names. If running processes use this URL, only remove ${names}, which keeps ` +
      'their locks. Otherwise write postgres://user:password@host:5432/database.',
  )
}
