/** Stands in for your application's login: HTTP Basic authentication as the user `admin`. */
import { createHash, timingSafeEqual } from 'node:crypto'

const password = process.env.ADMIN_PASSWORD
if (!password) throw new Error('Set ADMIN_PASSWORD.')

const digest = (text) => createHash('sha256').update(text).digest()
const expected = digest(`Basic ${Buffer.from(`admin:${password}`).toString('base64')}`)

export const CHALLENGE = { 'www-authenticate': 'Basic realm="admin"' }

export function isAdmin(request) {
  return timingSafeEqual(digest(request.headers.authorization ?? ''), expected)
}
