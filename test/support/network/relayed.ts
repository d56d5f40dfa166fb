import { setTimeout as sleep } from 'node:timers/promises'
import { onTestFinished } from 'vitest'
import { type Profile, type Relay, startRelay } from '../../../scripts/servers/relay.mjs'

export interface Relayed extends Relay {
  /** The server's URL, with the relay's address. */
  readonly url: string
  /** How long a new connection is held back. */
  connectMs: number
}

/** Puts a server behind a relay for one test. It delays all data by `latencyMs` each way. */
export async function behindRelay(target: string, connectMs = 0, latencyMs = 0): Promise<Relayed> {
  const afterLatency = (send: () => void): unknown =>
    latencyMs === 0 ? send() : setTimeout(send, latencyMs)
  const slowNetwork: Profile = ({ toServer, toClient }) => {
    const connected = sleep(relayed.connectMs, undefined, { ref: false })
    return {
      fromClient: (bytes) => afterLatency(() => void connected.then(() => toServer(bytes))),
      fromServer: (bytes) => afterLatency(() => toClient(bytes)),
    }
  }
  const relay = await startRelay(Number(new URL(target).port), slowNetwork)
  onTestFinished(() => relay[Symbol.asyncDispose]())
  const relayed: Relayed = Object.assign(relay, { url: relay.urlFor(target), connectMs })
  return relayed
}
