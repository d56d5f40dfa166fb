const WEB_SCHEME = /\b(?:http|ws)s?/.source
/** In a web address, an @ after the host belongs to the path or the query. */
const WEB_HOST = /(?:…@|(?:[\w.-]+|\[[\da-f:.]+\])(?::\d+)?[/?#])/.source
/** Its password may contain an unescaped / or @, so it ends only at a query, URL or JSON value. */
const USERINFO = /(?=[^\s"/?#]*[:@])(?:(?!\?\w+=|:\/\/|"[,:}\]])\S)+/.source

const CREDENTIALS: readonly RegExp[] = [
  new RegExp(`(${WEB_SCHEME}://)[^\\s"/?#]+(?=@)`, 'gi'),
  new RegExp(`(://)(?!(?<=${WEB_SCHEME}://)${WEB_HOST})${USERINFO}(?=@)`, 'gi'),
]

/** Hides the user and password of every URL in a text. */
export function redactUrls(text: string): string {
  return CREDENTIALS.reduce((redacted, pattern) => redacted.replace(pattern, '$1…'), text)
}

const PASSWORD = /pass(?:word|wd|phrase)|_pass|pwd/.source
const KEY = /(?:api|access|private|secret)[_-]?key/.source
export const SECRET_NAME: string = `(?:${PASSWORD}|${KEY}|secret|(?<!unexpected )token|auth|signature|\\bsig)`
const QUERY_NAME = `(?:${SECRET_NAME}|(?:[_.-]|auth|subscription)key|jwt|credentials?)`
const QUERY_SECRET = new RegExp(`([?&;](?:[\\w.-]{0,40}${QUERY_NAME}|key|pass)=)[^\\s&"]+`, 'gi')

/** Hides the value of every query parameter whose name announces a secret. */
export function redactQueries(text: string): string {
  return text.replace(QUERY_SECRET, '$1…')
}
