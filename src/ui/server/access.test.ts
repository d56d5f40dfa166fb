import { Hono } from 'hono'
import { expect, it } from 'vitest'
import { PAGE_HEADER } from '../protocol/views.ts'
import { checkAccess } from './access.ts'

it.each([
  ['app.test', 'http://app.test:8080', true, 200],
  ['app.test', 'http://app.test:8080', false, 403],
  ['app.test', 'http://other.test:8080', true, 403],
  ['app.test:81', 'http://app.test:8080', true, 403],
])('Host %s, Origin %s, sent by the page: %s', async (host, origin, isFromPage, status) => {
  const app = new Hono().use(checkAccess({ hosts: undefined })).post('/', (c) => c.text(''))
  const headers = { host, origin, ...(isFromPage && { [PAGE_HEADER]: '1' }) }
  expect((await app.request('/', { method: 'POST', headers })).status).toBe(status)
})
