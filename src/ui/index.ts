/// <reference lib="esnext.disposable" preserve="true" />

import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { getRequestListener } from '@hono/node-server'
import { checkVersion } from '../core/contract/version.ts'
import type { OptionNames } from '../core/options/option-names.ts'
import { checkInteger, formatValue } from '../core/options/validation.ts'
import type { Holdfast } from '../index.ts'
import type { Access } from './server/access.ts'
import { createApp } from './server/app.ts'
import {
  CREATE_OPTIONS,
  type CreateUiOptions,
  parseHosts,
  parseSettings,
  SERVE_OPTIONS,
  type ServeUiOptions,
  type UiOptions,
  type UiSettings,
} from './server/options.ts'
import { Sampler } from './server/sampler.ts'

export type { LongHoldLimit } from '../core/options/options.ts'
export type { CreateUiOptions, ServeUiOptions, UiOptions }

/** The web UI as a request handler. It needs one route, at any path, for GET and POST. */
export interface Ui {
  /** For `node:http`, Express, and the raw request and reply of Fastify. */
  readonly handler: (request: IncomingMessage, response: ServerResponse) => void
  /** For frameworks that use the Fetch API. */
  readonly fetch: (request: Request) => Promise<Response>
  /** Stops sampling; later requests get status 503. Closing the Holdfast has the same effect. */
  close(): void
}

/** The web UI on a server of its own. */
export interface UiServer extends AsyncDisposable {
  /** The link to open. It contains the access token, so treat it as a password. */
  readonly url: string
  /** Stops the server and closes its connections. It leaves the Holdfast open. */
  close(): Promise<void>
}

/**
 * Creates the web UI for mounting in an application. It does not authenticate requests, so mount it
 * behind your own login. It rejects cross-origin requests, and samples only while a page is open.
 * @example
 * ```ts
 * app.use('/admin/locks', requireAdmin, createUi(holdfast).handler)
 * ```
 */
export function createUi(holdfast: Holdfast, options: CreateUiOptions = {}): Ui {
  const settings = parseArguments(holdfast, options, CREATE_OPTIONS)
  return assemble(holdfast, settings, { hosts: parseHosts(options.allowedHosts) })
}

/**
 * Serves the web UI on 127.0.0.1, protected by a random token, until it or the Holdfast is closed.
 * Rejects if the port is unavailable.
 * @example
 * ```ts
 * console.log((await serveUi(holdfast)).url)
 * ```
 */
export async function serveUi(holdfast: Holdfast, options: ServeUiOptions = {}): Promise<UiServer> {
  const settings = parseArguments(holdfast, options, SERVE_OPTIONS)
  const { port = 0 } = options
  checkInteger('port', port, 0, 65_535)
  const token = randomBytes(16).toString('hex')
  const ui = assemble(holdfast, settings, { token, hosts: ['127.0.0.1', 'localhost', '[::1]'] })
  const server = createServer(ui.handler).listen(port, '127.0.0.1')
  await once(server, 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/?token=${token}`

  const { closing } = holdfast.runtime
  const closed = new Promise<void>((resolve) => server.once('close', resolve))
  const stop = (): void => {
    closing.removeEventListener('abort', stop)
    ui.close()
    server.close().closeAllConnections()
  }
  const close = (): Promise<void> => {
    stop()
    return closed
  }
  closing.addEventListener('abort', stop)
  if (closing.aborted) stop()
  return { url, close, [Symbol.asyncDispose]: close }
}

function parseArguments(holdfast: Holdfast, options: UiOptions, names: OptionNames): UiSettings {
  checkVersion('holdfast', holdfast)
  if (typeof (holdfast as Partial<Holdfast> | undefined)?.status !== 'function') {
    throw new TypeError(
      `${names.call}() needs a Holdfast, such as the result of await connect(), got ${formatValue(holdfast)}.`,
    )
  }
  holdfast.runtime.assertOpen()
  const settings = parseSettings(options)
  holdfast.runtime.checkOptionNames(options, names)
  return settings
}

function assemble(holdfast: Holdfast, settings: UiSettings, access: Access): Ui {
  const sampler = new Sampler(holdfast, settings)
  const app = createApp({ holdfast, sampler, settings }, access)
  const fetch = async (request: Request): Promise<Response> => await app.fetch(request)
  // By default, the adapter would replace the application's global Request and Response.
  const listener = getRequestListener(fetch, { overrideGlobalObjects: false })
  return {
    fetch,
    handler: (request, response) => void listener(request, response),
    close: () => sampler.close(),
  }
}
