import { rm } from 'node:fs/promises'
import { haproxyServer } from '../../../scripts/servers/haproxy.mjs'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { declaredServer } from './declared.ts'

export interface RunningHaproxy extends AsyncDisposable {
  readonly port: number
  /** Sends new connections to another port. Open ones stay with their server. */
  retarget(port: number): Promise<void>
}

/** Starts a real HAProxy that relays TCP connections to this port. */
export async function startHaproxy(targetPort: number): Promise<RunningHaproxy> {
  const { bin } = await declaredServer('haproxy')
  const folder = temporaryFolder('holdfast-haproxy-')
  const server = await haproxyServer(bin, folder, targetPort)
  await server.start()
  return {
    port: server.port,
    retarget: server.retarget,
    async [Symbol.asyncDispose]() {
      await server.kill()
      await rm(folder, { recursive: true, force: true })
    },
  }
}
