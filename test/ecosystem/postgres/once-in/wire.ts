import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'

export interface Wire extends Disposable {
  readonly url: string
  /** Resolves to how often a client turned from reading to sending while `work` ran. */
  roundTrips(work: () => Promise<unknown>): Promise<number>
}

/** Starts a relay in front of a database on this machine. */
export async function startWire(target: string): Promise<Wire> {
  const url = new URL(target)
  const port = Number(url.port)
  let count = 0
  const relay = createServer({ noDelay: true }, (client) => {
    const server = connect({ host: url.hostname, port, noDelay: true })
    let isSending = false
    client.on('data', () => {
      if (!isSending) count++
      isSending = true
    })
    server.on('data', () => (isSending = false))
    client.on('error', () => server.destroy())
    server.on('error', () => client.destroy())
    client.pipe(server).pipe(client)
  })
  await once(relay.listen(0, url.hostname), 'listening')
  url.port = String((relay.address() as AddressInfo).port)
  return {
    url: url.href,
    async roundTrips(work) {
      const before = count
      await work()
      return count - before
    },
    [Symbol.dispose]: () => void relay.close(),
  }
}
