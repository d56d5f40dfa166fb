import { connect as connectTcp, type NetConnectOpts } from 'node:net'
import { RedisFailure } from '../base/transport.ts'
import { encodeCommand } from './encode.ts'
import { ErrorWithAdvice } from './failure.ts'
import type { ServerTarget } from './target.ts'
import { connectTls } from './tls.ts'

const MAX_PING_REPLY_BYTES = 1024

/** Not a connection failure, because retrying cannot help. */
function unsupported(problem: string, advice: string): RedisFailure {
  return new RedisFailure('other', false, problem, new ErrorWithAdvice(problem, advice))
}

/** Throws if an INFO reply is from Redis 5 or older. Sentinels run no scripts and are exempt. */
export function assertSupportedVersion(info: string): void {
  const version = /^redis_version:([1-5]\.\S+)/m.exec(info)?.[1]
  if (version === undefined || info.includes('redis_mode:sentinel')) return
  throw unsupported(
    `the server is Redis ${version}`,
    'this server version is not supported; back up its data, and upgrade to Redis 6.0 or newer, or to Valkey',
  )
}

/** A Sentinel accepts connections like a server, but has no commands for data. */
export function sentinelAsServer(): RedisFailure {
  return unsupported(
    'the server is a Sentinel',
    'use a URL such as redis+sentinel://host:26379/<master name>, or a Sentinel client',
  )
}

/**
 * Explains why an address closes connections during the access check. twemproxy does so for every
 * command that it does not know, which looks like a TLS port or a proxy without a server.
 */
export class ProxyDetector {
  #isDecided = false
  #failure: RedisFailure | undefined

  /** After a successful access check, a closed connection is an ordinary outage. */
  onConnected(): void {
    this.#isDecided = true
    this.#failure = undefined
  }

  /** Resolves to a failure if the address is such a proxy. Connects at most once. */
  async detect(target: ServerTarget, signal: AbortSignal): Promise<RedisFailure | undefined> {
    if (this.#isDecided || target.createSocket) return this.#failure
    this.#isDecided = true
    if (await disconnectsOnTime(target, signal)) {
      this.#failure = unsupported(
        'it replies to PING, but disconnects on HELLO and TIME',
        'the address is twemproxy or a similar proxy, which is not supported; connect directly to ' +
          'a Redis server, a Cluster or Sentinel',
      )
    }
    return this.#failure
  }
}

/** Needs no credentials, because an error counts as a reply. */
function disconnectsOnTime(target: ServerTarget, signal: AbortSignal): Promise<boolean> {
  const socket = target.tls
    ? connectTls(target.socket)
    : connectTcp(target.socket as NetConnectOpts)
  signal.addEventListener('abort', () => socket.destroy())
  let received = ''
  let isAwaitingTime = false
  socket.on('data', (bytes: Buffer) => {
    received += bytes.toString('latin1')
    if (!received.includes('\n') && received.length < MAX_PING_REPLY_BYTES) return
    isAwaitingTime = !isAwaitingTime && /^(\+PONG|-NOAUTH)/.test(received)
    if (isAwaitingTime) socket.write(encodeCommand('time', []))
    else socket.destroy()
  })
  socket.on('error', () => {})
  socket.write(encodeCommand('ping', []))
  return new Promise((resolve) => {
    socket.once('close', () => resolve(isAwaitingTime && !signal.aborted))
  })
}
