import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { hashTag } from '../../../src/engines/redis/clients/base/slots.ts'
import { armFault } from '../faults/armed.ts'
import { freePort } from '../servers/ports.ts'
import { type RunningServer, startServer } from '../servers/servers.ts'
import { FrameReader } from './resp.ts'

const hash = (text: string): number => createHash('md5').update(text).digest()[0]! % 2

/** The ways in which a proxy may choose the shard for a key. */
export const ROUTES = {
  'hash tag': (key: string): number => hash(hashTag(key) ?? key),
  'whole key': hash,
  'key prefix': (key: string): number => (key.startsWith('holdfast:') ? hash(key) : 2),
}

/**
 * Three servers behind one address. Like some sharding proxies, it routes a script by its first key
 * and does not check the others. All other commands go to the first server. `failNext` replaces the
 * next successful reply to a script with an error.
 */
export async function startShardingProxy(
  shardOf: (key: string) => number,
): Promise<
  AsyncDisposable & { url: string; shards: RunningServer[]; failNext(error: string): void }
> {
  const shards = await Promise.all([startServer(), startServer(), startServer()])
  let failure: { error: string; fire(): void } | undefined
  const sockets = new Set<Socket>()
  const track = (socket: Socket): Socket => {
    sockets.add(socket)
    return socket.setNoDelay().on('error', () => {})
  }
  const proxy = createServer((client) => {
    /** The requests that have not been answered. */
    const order: { shard: number; isScript: boolean }[] = []
    const upstreams = shards.map(({ host, port }) => {
      const replies: Buffer[] = []
      const reader = new FrameReader()
      const socket = track(connect(port, host)).on('data', (chunk: Buffer) => {
        replies.push(...reader.push(chunk).map(({ raw }) => raw))
        while (upstreams[order[0]?.shard ?? 0]!.replies.length > 0) {
          const { shard = 0, isScript = false } = order.shift() ?? {}
          const reply = upstreams[shard]!.replies.shift()!
          if (failure && isScript && !String(reply).startsWith('-')) {
            client.write(`-${failure.error}\r\n`)
            failure.fire()
            failure = undefined
          } else client.write(reply)
        }
      })
      return { socket, replies }
    })
    client.once('close', () => upstreams.forEach(({ socket }) => socket.end()))
    const reader = new FrameReader()
    track(client).on('data', (chunk: Buffer) => {
      for (const { value, raw } of reader.push(chunk)) {
        const [command = '', , , key = ''] = value as string[]
        const isScript = /^eval/i.test(command)
        const shard = isScript ? shardOf(key) : 0
        order.push({ shard, isScript })
        upstreams[shard]!.socket.write(raw)
      }
    })
  })
  const port = await freePort()
  await once(proxy.listen(port, '127.0.0.1'), 'listening')
  return {
    url: `redis://127.0.0.1:${port}`,
    shards,
    failNext(error) {
      failure = { error, fire: armFault(`the reply "${error}"`) }
    },
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy()
      proxy.close()
      await Promise.all(shards.map((shard) => shard.stop()))
    },
  }
}
