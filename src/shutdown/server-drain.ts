import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import type { Http2Session } from 'node:http2'
import type { Server as NetServer, Socket } from 'node:net'
import { delay } from './delay.ts'
import type { ShutdownServer } from './options.ts'

/** An HTTP/2 server can lack these methods. */
type AnyServer = NetServer & Partial<Pick<Server, 'closeIdleConnections' | 'closeAllConnections'>>

/** Tracks a server's connections, and ends them without failing a request. */
export class ServerDrain {
  readonly #server: AnyServer
  readonly #sockets = new Set<Socket>()
  readonly #sessions = new Set<Http2Session>()
  #phase: 'serving' | 'draining' | 'drained' = 'serving'

  constructor(server: ShutdownServer) {
    this.#server = server as AnyServer
    for (const event of ['connection', 'secureConnection']) {
      this.#server.prependListener(event, (socket: Socket) => track(this.#sockets, socket))
    }
    this.#server.prependListener('session', (session: Http2Session) =>
      track(this.#sessions, session),
    )
  }

  /** The number of open connections. */
  get connections(): number {
    // A TLS socket wraps another tracked socket, and `close` is emitted a turn after `destroy`.
    return [...this.#sockets].filter((each) => !('encrypted' in each || each.destroyed)).length
  }

  /** Stops listening, and resolves when the last connection has ended. One may idle for `pauseMs`. */
  async drain(pauseMs: number): Promise<void> {
    this.#phase = 'draining'
    // This comes first: clients would reconnect, and closing resets connections not yet accepted.
    const closed = stopListening(this.#server)
    // A first listener would switch an HTTP/2 server to its compatibility API.
    if (this.#server.listenerCount('request') > 0) {
      this.#server.prependListener('request', askToDisconnect)
    }
    void this.#closeIdleConnections(pauseMs)
    await closed
    this.#phase = 'drained'
  }

  /** Ends the remaining connections, for which a framework's own `close` would wait. */
  destroy(): void {
    this.#server.closeAllConnections?.()
    for (const socket of this.#sockets) socket.destroy()
  }

  /**
   * Node counts a connection as idle between two requests of a busy client, and while the end of a
   * response is still being sent. So this waits for a pause in all traffic.
   */
  async #closeIdleConnections(pauseMs: number): Promise<void> {
    while (this.#phase === 'draining') {
      // This sends GOAWAY, and lets open streams finish.
      for (const session of this.#sessions) session.close()
      const before = new Map([...this.#sockets].map((socket) => [socket, trafficOf(socket)]))
      await delay(pauseMs)
      const isQuiet = (socket: Socket): boolean =>
        !socket.writableLength && trafficOf(socket) === before.get(socket)
      if (![...this.#sockets].every(isQuiet)) continue
      this.#server.closeIdleConnections?.()
      // Browsers open spare connections, which Node does not count as idle.
      for (const socket of this.#sockets) if (socket.bytesRead === 0) socket.destroy()
    }
  }
}

function track<T extends NodeJS.EventEmitter>(open: Set<T>, connection: T): void {
  open.add(connection)
  connection.once('close', () => open.delete(connection))
}

function trafficOf(socket: Socket): string {
  return `${socket.bytesRead} ${socket.bytesWritten}`
}

function askToDisconnect(request: IncomingMessage, response: ServerResponse): void {
  // After a `setHeader`, `writeHead` rejects a list of pairs.
  if (request.httpVersionMajor === 1) response.shouldKeepAlive = false
}

/** Bypasses the `close` of an HTTP server, which destroys the idle connections at once. */
function stopListening(server: AnyServer): Promise<void> {
  // Not imported, so that programs without a server neither load nor bundle it.
  const base = process.getBuiltinModule('node:net').Server
  const owner = server instanceof base ? base.prototype : server
  // The only error is that the server was not listening.
  return new Promise((resolve) => owner.close.call(server, () => resolve()))
}
