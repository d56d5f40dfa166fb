import { timingSafeEqual } from 'node:crypto'
import type { HonoRequest, MiddlewareHandler } from 'hono'
import { PAGE_HEADER } from '../protocol/views.ts'

export interface Access {
  readonly token?: string
  readonly hosts: readonly string[] | undefined
}

/** The Host check stops DNS rebinding, and the Origin check stops cross-site requests. */
export function checkAccess({ token, hosts }: Access): MiddlewareHandler {
  return async (c, next) => {
    const host = (c.req.header('host') ?? new URL(c.req.url).host).toLowerCase()
    // Any port is accepted, because an SSH tunnel may change it.
    if (hosts && !hosts.includes(host.replace(/:\d+$/, ''))) {
      return c.text('The Holdfast UI is not served under this host name.', 403)
    }
    if (!isSameOrigin(c.req, host)) {
      return c.text(
        'The request is from another origin. A proxy must preserve the Host header.',
        403,
      )
    }
    if (token !== undefined && !isEqual(c.req.query('token') ?? '', token)) {
      return c.text(
        'The access token is missing or wrong. Open the full link that was printed at startup.',
        401,
      )
    }
    return await next()
  }
}

function isSameOrigin(request: HonoRequest, host: string): boolean {
  const origin = request.header('origin')
  if (origin === undefined) return request.method === 'GET' || request.method === 'HEAD'
  // Scripts cannot set this header, and it is still correct if a proxy has rewritten Host.
  const site = request.header('sec-fetch-site')
  if (site !== undefined) return site === 'same-origin'
  // Browsers omit that header on plain HTTP, and nginx's `Host $host` drops the port.
  const candidates = request.header(PAGE_HEADER) ? [origin, origin.replace(/:\d+$/, '')] : [origin]
  return candidates.some((each) => each === `http://${host}` || each === `https://${host}`)
}

function isEqual(given: string, expected: string): boolean {
  const [a, b] = [Buffer.from(given), Buffer.from(expected)]
  return a.length === b.length && timingSafeEqual(a, b)
}
