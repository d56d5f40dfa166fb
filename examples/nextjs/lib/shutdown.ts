import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Server } from 'node:http'
import type { Socket } from 'node:net'
import { type Holdfast, type ShutdownOptions, shutDownOnSignal } from 'holdfast'

export function shutDownNextOnSignal(holdfast: Holdfast, options: ShutdownOptions = {}): void {
  shutDownOnSignal(holdfast, options)

  // Next.js does not expose its server, but Node.js reports it with the first request.
  subscribe('http.server.request.start', function addServer(message, channel) {
    const { server, socket } = message as { server: Server; socket: Socket }
    if (socket.localPort !== Number(process.env['PORT'] ?? 3000)) return
    shutDownOnSignal(holdfast, { ...options, servers: [server] })
    // Unsubscribing during a message can make other subscribers miss it.
    process.nextTick(unsubscribe, channel, addServer)
  })
}
