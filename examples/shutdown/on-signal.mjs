/** The recipe of docs/guides/graceful-shutdown.md, for the examples that have an HTTP server. */
export function shutDownOnSignal(holdfast, server, schedules = []) {
  const sockets = new Map()
  server.on('connection', (socket) => {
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
