/** Parameters in whose value an @ is ordinary, as in Homebrew's path `openssl@3/cert.pem`. */
const TAKES_AT_SIGN =
  /[?&]((sentinel)?(user(name)?|password)|app(lication_)?name|host|socket|options|((ssl|tls)[\w-]*)?(ca|cert|key|file))=[^&]*/gi

/**
 * Whether an @ follows the host, so that the host, database and parameters could be parts of an
 * unescaped password. Such a URL cannot be rejected, because it may also be meant as written.
 */
export function isAmbiguous(url: string): boolean {
  return /^[^/]*\/\/[^/?#:]*:[^/?#]*[/?#].*@/s.test(url.replace(TAKES_AT_SIGN, '?'))
}

/** A secret after a character that does not separate parameters there. */
const MISPLACED_SECRET = /[;,\s&?][\w-]*(password(\d|Sha1)?|pwd|auth|token)=/i

/**
 * Throws if a password would be read as part of a name, which servers log and errors repeat. `url`
 * is one server's, and `label` starts the message.
 */
export function refuseMisplacedPassword(label: string, url: string): void {
  const [, address = '', query = ''] = /^([^?]*)\??(.*)$/s.exec(url) as RegExpExecArray
  if ([address, ...query.split('&')].some((part) => MISPLACED_SECRET.test(part))) {
    throw new TypeError(
      `${label} has a password or token that would be read as part of another value. Write ` +
        'user:password@host with the password percent-encoded, and parameters as ?a=1&b=2.',
    )
  }
  if (/%3A/i.test(/^[^/]*\/\/([^/?#:]*)@/.exec(url)?.[1] ?? '')) {
    throw new TypeError(
      `${label} has an encoded colon in its user name, and no password. Write user:password@host, ` +
        'and encode only the password. If the name has a colon, write user%3Aname:@host.',
    )
  }
}

/** An error to report instead of a failure to connect, if the URL's password may be the cause. */
export function passwordError(url: string, message: string, cause: unknown): Error | undefined {
  const { code, codeName } = (cause ?? {}) as { code?: string | number; codeName?: string }
  const create = (text: string): Error => Object.assign(new Error(text), { code })
  if (isAmbiguous(url)) {
    return create(
      `${codeName ?? code ?? 'error'}, whose details could quote the password because the URL has an @ ` +
        'after its host. Percent-encode / ? # @ in the password as %2F %3F %23 %40',
    )
  }
  const password = /^[^/]*\/\/[^/:]*:([^/]*)@/.exec(url)?.[1] ?? ''
  const isPadded = /^%(0[9ad]|20)|%(0[9ad]|20)$/i.test(password)
  if (!isPadded || !/password|authentication|prohibited character/i.test(message)) return undefined
  return create(`${message}. The password starts or ends with a newline or space: trim it`)
}
