/** Starts real proxies in front of a test's own servers. */
import { rm } from 'node:fs/promises'
import type { Daemon } from '../../../scripts/servers/daemon.mjs'
import { haproxyServer } from '../../../scripts/servers/haproxy.mjs'
import { nginxRelay, nginxServer } from '../../../scripts/servers/nginx.mjs'
import type { ObtainableName } from '../../../scripts/servers/obtain.mjs'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { twemproxyServer } from '../../../scripts/servers/twemproxy.mjs'
import { declaredServer } from './declared.ts'

export interface RunningProxy extends AsyncDisposable {
  readonly port: number
}

export interface RunningHaproxy extends RunningProxy {
  /** Sends new connections to another port. Open ones stay with their server. */
  retarget(port: number): Promise<void>
}

/** Starts an nginx whose only HTTP server has these directives. `url` has no trailing slash. */
export async function startNginx(locations: string): Promise<RunningProxy & { url: string }> {
  const nginx = await start('nginx', (bin, folder) => nginxServer(bin, folder, locations))
  return Object.assign(nginx, { url: `http://127.0.0.1:${nginx.port}` })
}

export function startNginxRelay(targetPort: number): Promise<RunningProxy> {
  return start('nginx-stream', (bin, folder) => nginxRelay(bin, folder, targetPort))
}

export function startHaproxy(targetPort: number): Promise<RunningHaproxy> {
  return start('haproxy', (bin, folder) => haproxyServer(bin, folder, targetPort))
}

export function startTwemproxy(ports: readonly number[], password?: string): Promise<RunningProxy> {
  return start('nutcracker', (bin, folder) => twemproxyServer(bin, folder, ports, password))
}

async function start<Server extends Daemon>(
  name: ObtainableName,
  describe: (bin: string, folder: string) => Promise<Server>,
): Promise<Server & AsyncDisposable> {
  const { bin } = await declaredServer(name)
  const folder = temporaryFolder(`holdfast-${name}-`)
  const server = await describe(bin, folder)
  await server.start()
  return Object.assign(server, {
    async [Symbol.asyncDispose]() {
      await server.kill()
      await rm(folder, { recursive: true, force: true })
    },
  })
}
