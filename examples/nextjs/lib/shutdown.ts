import { subscribe } from 'node:diagnostics_channel'
import { createServer, type Server } from 'node:http'
import type { Socket } from 'node:net'
import type { Holdfast } from 'holdfast'
import type { ScheduleHandle } from 'holdfast/schedule'

/** The recipe of docs/guides/graceful-shutdown.md. */
export function shutDownOnSignal(holdfast: Holdfast, schedules: ScheduleHandle[]): void {
  // Next.js does not expose its server, but Node.js reports it with each request.
  let server = createServer() // a placeholder until the first request
  subscribe('http.server.request.start', (message) => {
    const request = message as { server: Server; socket: Socket }
    if (request.socket.localPort === Number(process.env['PORT'] ?? 3000)) server = request.server
  })

  const sockets = new Map()
  subscribe('net.server.socket', (message) => {
    const { socket } = message as { socket: Socket }
    sockets.set(socket, true)
    socket.on('close', () => sockets.delete(socket))
  })

  let isStopping = false
  async function shutDown() {
    if (isStopping) return // a second signal changes nothing
    isStopping = true
    const deadline = Date.now() + 25_000

    // Start no new ticks. Do not await this: a running job continues meanwhile.
    for (const job of schedules) void job.stop()

    // End each keep-alive connection after its next response, or when it is idle.
    server.prependListener('request', (_, response) => response.setHeader('connection', 'close'))
    server.keepAliveTimeout = 1

    // Let accepted requests finish, but do not wait forever for an open stream.
    await new Promise((resolve) => {
      setTimeout(() => {
        server.close(resolve)
        for (const [socket] of sockets) if (socket.bytesRead === 0) socket.destroy() // never used
      }, 1000) // closing at once would reset busy connections
      setTimeout(resolve, 20_000)
    })

    await holdfast.close({ finishMs: Math.max(1, deadline - Date.now()) })
    process.exit()
  }
  process.on('SIGTERM', shutDown).on('SIGINT', shutDown)
}
