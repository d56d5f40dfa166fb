/** `pg` accepts an empty host if the query string names a Unix socket. */
function parse(url: string): URL {
  return new URL(url.replace(/\/\/[^/]*@\//, '///'))
}

/** The server and database of a valid URL, without credentials. */
export function addressOf(url: string): string {
  const { host, pathname, searchParams } = parse(url)
  const overrides = ['host', 'port']
    .filter((name) => searchParams.has(name))
    .map((name) => `${name}=${searchParams.get(name)}`)
  return `postgres://${host}${pathname}${overrides.length > 0 ? '?' : ''}${overrides.join('&')}`
}
