import http from 'node:http'
import http2 from 'node:http2'
import https from 'node:https'
import { type Holdfast, shutDownOnSignal } from 'holdfast'
import { expectTypeOf, it } from 'vitest'

declare const holdfast: Holdfast

it("takes each of Node's servers, in the option servers only", () => {
  const server = http.createServer()
  const servers = [server, https.createServer(), http2.createServer(), http2.createSecureServer()]
  expectTypeOf(shutDownOnSignal).toBeCallableWith(holdfast, { servers, onClosed: async () => 'OK' })
  // @ts-expect-error The server is not the options.
  shutDownOnSignal(holdfast, server)
  // @ts-expect-error A framework's application is not a server.
  shutDownOnSignal(holdfast, { servers: [{ server, close() {} }] })
  // @ts-expect-error The pool would be closed at start-up.
  shutDownOnSignal(holdfast, { onClosed: Promise.resolve() })
})
