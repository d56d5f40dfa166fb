// @ts-check
import { writeFileSync } from 'node:fs'
import { createConnection } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { daemon } from './daemon.mjs'
import { accepts, freePort } from './ports.mjs'

/**
 * Describes an HAProxy that relays TCP connections to a server on this machine.
 * @param {string} bin
 * @param {string} folder
 * @param {number} targetPort
 */
export async function haproxyServer(bin, folder, targetPort) {
  const [port, adminPort] = [await freePort(), await freePort()]
  const settings = join(folder, 'haproxy.cfg')
  writeFileSync(
    settings,
    [
      'global',
      // By default, it allocates for as many connections as the limit on open files allows.
      'maxconn 2000',
      `stats socket ipv4@127.0.0.1:${adminPort} level admin`,
      'listen relay',
      'mode tcp',
      `bind 127.0.0.1:${port}`,
      'timeout connect 5s',
      'timeout client 1h',
      'timeout server 1h',
      `server target 127.0.0.1:${targetPort}`,
      '',
    ].join('\n'),
  )
  /**
   * Sends new connections to another server. Open ones stay with theirs.
   * @param {number} newPort
   */
  const retarget = async (newPort) => {
    const admin = createConnection(adminPort, '127.0.0.1')
    admin.write(`set server relay/target addr 127.0.0.1 port ${newPort}\n`)
    const reply = await text(admin)
    if (!reply.includes('port changed')) throw new Error(`HAProxy kept its server: ${reply}`)
  }
  const server = daemon(bin, ['-db', '-f', settings], folder, () => accepts(port))
  return Object.assign(server, { port, retarget })
}
