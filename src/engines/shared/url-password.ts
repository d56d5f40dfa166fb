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
