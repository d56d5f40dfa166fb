import net from 'node:net'

/**
 * Sends this process's connections to other ports. A MongoDB driver connects to the addresses that
 * the replica set announces, so a URL cannot make it use a proxy.
 */
export function reroute(routes: Readonly<Record<number, number>>): void {
  const { createConnection } = net
  net.createConnection = ((options: net.TcpNetConnectOpts, listener?: () => void) =>
    createConnection(
      { ...options, port: routes[options.port] ?? options.port },
      listener,
    )) as typeof createConnection
}
