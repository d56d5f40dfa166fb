// @ts-check
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { createConnection, createServer } from 'node:net'

// A Cluster node also listens 10,000 above its port. The two ranges do not overlap, and both are
// below the ephemeral ports.
const FIRST_PORT = 12_000
const PORT_COUNT = 10_000

/** Bounds the file descriptors of a run that starts servers for hours. */
const MAX_RESERVATIONS = 1000
/** @type {import('node:dgram').Socket[]} */
const reservations = []

/**
 * Reserves a TCP port for this process, by binding the UDP port of the same number. While a server
 * is down, no other run can take its port or receive the connections of its clients.
 * @returns {Promise<number>}
 */
export async function freePort() {
  for (let attempt = 0; attempt < 200; attempt += 1) {
    const port = FIRST_PORT + Math.floor(Math.random() * PORT_COUNT)
    if (await reserve(port)) return port
  }
  throw new Error(`No free port between ${FIRST_PORT} and ${FIRST_PORT + PORT_COUNT}.`)
}

/** @param {number} port */
async function reserve(port) {
  const reservation = createSocket('udp4').unref()
  try {
    await once(reservation.bind(port, '127.0.0.1'), 'listening')
    const probe = createServer().listen(port, '127.0.0.1')
    await once(probe, 'listening')
    probe.close()
  } catch {
    reservation.close()
    return false
  }
  if (reservations.push(reservation) > MAX_RESERVATIONS) reservations.shift()?.close()
  return true
}

/**
 * Resolves to `true` if a server accepts connections on this port, and rejects otherwise.
 * @param {number} port
 * @returns {Promise<true>}
 */
export async function accepts(port) {
  const socket = createConnection(port, '127.0.0.1')
  await once(socket, 'connect')
  socket.destroy()
  return true
}
