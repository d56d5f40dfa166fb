import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { connect, createServer, type Socket } from 'node:net'
import { hashTag } from '../../../src/engines/redis/clients/base/slots.ts'
import { armFault } from '../faults/armed.ts'
import { freePort } from '../servers/ports.ts'
import { type RunningServer, type ServerName, startServer } from '../servers/servers.ts'
import { encode, type Frame, FrameReader } from './resp.ts'

const hash = (text: string): number => createHash('md5').update(text).digest()[0]! % 2

/** The ways in which a proxy may choose the shard for a key. */
export const ROUTES = {
  'hash tag': (key: string): number => hash(hashTag(key) ?? key),
  'whole key': hash,
  'key prefix': (key: string): number => (key.startsWith('holdfast:') ? hash(key) : 2),
}

/** How a proxy differs from one that forwards each request's bytes to its shard. */
export interface ShardingTraits {
  /** What it does with a command that is a line of text instead of an array. */
  readonly inline?: 'encodes' | 'refuses' | 'closes'
  readonly refusesClient?: boolean
  /** It refuses a script whose lock keys are on several shards. */
  readonly checksKeys?: boolean
}

const isInline = ({ raw }: Frame): boolean => raw.toString('latin1', 0, 1) !== '*'

function refusalOf(
  request: Frame,
  shardOf: (key: string) => number,
  { inline, refusesClient, checksKeys }: ShardingTraits,
): string | undefined {
  const [command = '', , count, ...rest] = request.value as string[]
  if (inline === 'refuses' && isInline(request)) return 'ERR Protocol error'
  if (refusesClient && /^client$/i.test(command)) return "ERR unknown command 'client'"
  if (!checksKeys || !/^eval/i.test(command)) return undefined
  const locks = rest.slice(0, Number(count)).filter((key) => key.startsWith('holdfast:'))
  const isSpread = new Set(locks.map(shardOf)).size > 1
  return isSpread ? "CROSSSLOT Keys in request don't hash to the same slot" : undefined
}

/**
 * Three servers behind one address. Like some sharding proxies, it routes a script by its first key
 * and does not check the others. All other commands go to the first server. `failNext` replaces the
 * next successful reply to a script with an error.
 */
export async function startShardingProxy(
  shardOf: (key: string) => number,
  traits: ShardingTraits = {},
  server?: ServerName,
): Promise<
  AsyncDisposable & { url: string; shards: RunningServer[]; failNext(error: string): void }
> {
  const shards = await Promise.all([0, 1, 2].map(() => startServer(server && { server })))
  let failure: { error: string; fire(): void } | undefined
  const sockets = new Set<Socket>()
  const track = (socket: Socket): Socket => {
    sockets.add(socket)
    return socket.setNoDelay().on('error', () => {})
  }
  const proxy = createServer((client) => {
    /** The requests that have not been answered. */
    const order: { shard: number; isScript: boolean; refusal?: string | undefined }[] = []
    const upstreams = shards.map(({ host, port }) => {
      const replies: Buffer[] = []
      const reader = new FrameReader()
      const socket = track(connect(port, host)).on('data', (chunk: Buffer) => {
        replies.push(...reader.push(chunk).map(({ raw }) => raw))
        while (upstreams[order[0]?.shard ?? 0]!.replies.length > 0) {
          const { shard = 0, isScript = false, refusal } = order.shift() ?? {}
          const reply = upstreams[shard]!.replies.shift()!
          if (refusal !== undefined) client.write(`-${refusal}\r\n`)
          else if (failure && isScript && !String(reply).startsWith('-')) {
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
      for (const request of reader.push(chunk)) {
        if (traits.inline === 'closes' && isInline(request)) return void client.destroy()
        const args = request.value as string[]
        const [command = '', , , key = ''] = args
        const isScript = /^eval/i.test(command)
        const shard = isScript ? shardOf(key) : 0
        const refusal = refusalOf(request, shardOf, traits)
        order.push({ shard, isScript, refusal })
        const bytes = traits.inline === 'encodes' ? encode(args) : request.raw
        // A PING keeps the refusal's position among the replies.
        upstreams[shard]!.socket.write(refusal === undefined ? bytes : encode(['ping']))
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
