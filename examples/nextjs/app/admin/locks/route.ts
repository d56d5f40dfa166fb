import { createHash, timingSafeEqual } from 'node:crypto'
import { createUi } from 'holdfast/ui'
import { holdfast } from '../../../lib/holdfast'

const ui = createUi(holdfast, { allowJobControl: true })

const digest = (text: string): Buffer => createHash('sha256').update(text).digest()

/** Stands in for your application's login: HTTP Basic authentication as the user `admin`. */
function isAdmin(request: Request): boolean {
  const password = process.env['ADMIN_PASSWORD']
  if (!password) return false
  const expected = `Basic ${Buffer.from(`admin:${password}`).toString('base64')}`
  return timingSafeEqual(digest(request.headers.get('authorization') ?? ''), digest(expected))
}

async function handle(request: Request): Promise<Response> {
  if (isAdmin(request)) return await ui.fetch(request)
  return new Response(null, { status: 401, headers: { 'www-authenticate': 'Basic realm="admin"' } })
}

export { handle as GET, handle as POST }
