/**
 * A TCP proxy that can delay traffic by `delayMs` each way. While data is delayed, it polls the
 * clock, because timers are coarser than a millisecond.
 */
import { createConnection, createServer } from 'node:net'

const { target, delayMs } = JSON.parse(process.argv[2])
const inTransit = []
let polling = false

function poll() {
  const now = performance.now()
  while (inTransit.length > 0 && inTransit[0].at <= now) {
    const { socket, chunk } = inTransit.shift()
    if (!socket.destroyed) socket.write(chunk)
  }
  polling = inTransit.length > 0
  if (polling) setImmediate(poll)
}

function forward(from, to) {
  from.setNoDelay(true)
  from.on('data', (chunk) => {
    if (!delayMs) return void to.write(chunk)
    inTransit.push({ at: performance.now() + delayMs, socket: to, chunk })
    if (polling) return
    polling = true
    setImmediate(poll)
  })
  from.on('error', () => {})
  from.on('close', () => to.destroy())
}

const listener = createServer((client) => {
  const server = createConnection(target, '127.0.0.1')
  forward(client, server)
  forward(server, client)
})
listener.listen(0, '127.0.0.1', () => process.send(listener.address().port))
process.on('disconnect', () => process.exit())
