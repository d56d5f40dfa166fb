// @ts-check
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { daemon } from './daemon.mjs'
import { accepts, freePort } from './ports.mjs'

export const STREAM_MODULE = '/usr/lib/nginx/modules/ngx_stream_module.so'

const TEMPORARY_FOLDERS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']

/**
 * Describes an nginx that serves HTTP, and keeps all its files in `folder`.
 * @param {string} bin
 * @param {string} folder
 * @param {string} locations The directives of its only server.
 */
export function nginxServer(bin, folder, locations) {
  return describe(bin, folder, (listen) => [
    'events {}',
    'http {',
    'access_log off;',
    ...TEMPORARY_FOLDERS.map((name) => `${name}_temp_path ${name};`),
    `server { ${listen} ${locations} }`,
    '}',
  ])
}

/**
 * Describes an nginx that relays TCP connections to a server on this machine.
 * @param {string} bin
 * @param {string} folder
 * @param {number} targetPort
 */
export function nginxRelay(bin, folder, targetPort) {
  const unpacked = join(bin, '../../root', STREAM_MODULE)
  return describe(bin, folder, (listen) => [
    `load_module "${existsSync(unpacked) ? unpacked : STREAM_MODULE}";`,
    'events {}',
    `stream { server { ${listen} proxy_pass 127.0.0.1:${targetPort}; } }`,
  ])
}

/**
 * @param {string} bin
 * @param {string} folder
 * @param {(listen: string) => string[]} directives
 */
async function describe(bin, folder, directives) {
  const port = await freePort()
  const settings = join(folder, 'nginx.conf')
  await writeFile(
    settings,
    [
      'daemon off;',
      // A worker process would outlive a killed master.
      'master_process off;',
      'pid nginx.pid;',
      'error_log stderr;',
      ...directives(`listen 127.0.0.1:${port};`),
      '',
    ].join('\n'),
  )
  const args = ['-e', 'stderr', '-p', folder, '-c', settings]
  return Object.assign(
    daemon(bin, args, folder, () => accepts(port)),
    { port },
  )
}
