// @ts-check
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { daemon } from './daemon.mjs'
import { accepts, freePort } from './ports.mjs'

/**
 * Describes a twemproxy that shards keys over Redis servers on this machine.
 * @param {string} bin
 * @param {string} folder
 * @param {readonly number[]} shardPorts
 * @param {string} [password]
 */
export async function twemproxyServer(bin, folder, shardPorts, password) {
  const [port, statsPort] = [await freePort(), await freePort()]
  const settings = join(folder, 'twemproxy.yml')
  await writeFile(
    settings,
    [
      'pool:',
      `  listen: 127.0.0.1:${port}`,
      '  redis: true',
      ...(password ? [`  redis_auth: ${password}`] : []),
      '  servers:',
      ...shardPorts.map((shard) => `   - 127.0.0.1:${shard}:1`),
      '',
    ].join('\n'),
  )
  const args = ['-c', settings, '-o', 'server.log', '-a', '127.0.0.1', '-s', String(statsPort)]
  return Object.assign(
    daemon(bin, args, folder, () => accepts(port)),
    { port },
  )
}
