// @ts-check
import { createConnection } from 'node:net'
import { daemon } from './daemon.mjs'

const TIMEOUT_MS = 20_000

/**
 * Describes a Redis or Valkey without persistence.
 * @param {string} bin
 * @param {string} folder
 * @param {object} options
 * @param {number} options.port
 * @param {readonly string[]} [options.args] These override the defaults.
 * @param {string | undefined} [options.config] The name of a configuration file in `folder`.
 * @param {NodeJS.ProcessEnv} [options.environment] More environment variables.
 * @param {() => boolean} [options.acceptsLoading] Whether a server that is still loading, and so
 *   refuses most commands, counts as ready.
 */
export function redisServer(bin, folder, { port, args = [], config, environment, acceptsLoading }) {
  const first = config === undefined ? [] : [`${folder}/${config}`]
  const fixed = ['--port', String(port), '--bind', '127.0.0.1', '--dir', folder, '--save', '']
  /** @param {number} pid Another server may have bound the port first. */
  const isReady = async (pid) => {
    const info = await readInfo(port)
    const isLoading = info.includes('\r\nloading:1')
    return info.includes(`process_id:${pid}\r\n`) && (!isLoading || acceptsLoading?.())
  }
  return daemon(bin, [...first, ...fixed, ...args], folder, isReady, {
    everyMs: 5,
    timeoutMs: TIMEOUT_MS,
    env: { ...process.env, ...environment },
    truncatesLog: true,
  })
}

/** @param {number} port */
async function readInfo(port) {
  const socket = createConnection(port, '127.0.0.1').setEncoding('latin1')
  socket.setTimeout(TIMEOUT_MS, () => socket.destroy())
  socket.write('INFO\r\n')
  let reply = ''
  for await (const chunk of socket) {
    reply += chunk
    const [header = '', length = 0] = /^\$(\d+)\r\n/.exec(reply) ?? []
    if (reply.length >= header.length + Number(length) + 2) break
  }
  return reply
}
