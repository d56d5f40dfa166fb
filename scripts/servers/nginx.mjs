// @ts-check
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { daemon } from './daemon.mjs'
import { accepts, freePort } from './ports.mjs'

const TEMPORARY_FOLDERS = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']

/**
 * Describes an nginx that keeps all its files in `folder`.
 * @param {string} bin
 * @param {string} folder
 * @param {string} locations The directives of its only server.
 */
export async function nginxServer(bin, folder, locations) {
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
      'events {}',
      'http {',
      'access_log off;',
      ...TEMPORARY_FOLDERS.map((name) => `${name}_temp_path ${name};`),
      `server { listen 127.0.0.1:${port}; ${locations} }`,
      '}',
      '',
    ].join('\n'),
  )
  const isReady = () => accepts(port)
  const args = ['-e', 'stderr', '-p', folder, '-c', settings]
  return Object.assign(daemon(bin, args, folder, isReady), { url: `http://127.0.0.1:${port}` })
}
