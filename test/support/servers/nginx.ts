import { rm } from 'node:fs/promises'
import { nginxServer } from '../../../scripts/servers/nginx.mjs'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { declaredServer } from './declared.ts'

export interface RunningNginx extends AsyncDisposable {
  /** Its origin, without a trailing slash. */
  readonly url: string
}

/** Starts a real nginx whose only server has these directives. */
export async function startNginx(locations: string): Promise<RunningNginx> {
  const { bin } = await declaredServer('nginx')
  const folder = temporaryFolder('holdfast-nginx-')
  const server = await nginxServer(bin, folder, locations)
  await server.start()
  return {
    url: server.url,
    async [Symbol.asyncDispose]() {
      await server.kill()
      await rm(folder, { recursive: true, force: true })
    },
  }
}
