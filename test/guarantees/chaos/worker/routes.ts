import { Socket } from 'node:net'

/**
 * Sends this process's connections to other ports. Clients connect to the addresses that a replica
 * set, a Sentinel or a Cluster announces, so a URL cannot make them use a proxy.
 */
export function reroute(routes: Readonly<Record<number, number>>): void {
  const connect = Reflect.get(Socket.prototype, 'connect')
  Socket.prototype.connect = function (this: Socket, ...given: unknown[]): Socket {
    // `net.connect` passes its arguments as one array.
    const [target, ...rest] = given.flat() as [number | { port: number }, ...unknown[]]
    const rerouted =
      typeof target === 'object'
        ? { ...target, port: routes[target.port] ?? target.port }
        : (routes[target] ?? target)
    return Reflect.apply(connect, this, [rerouted, ...rest]) as Socket
  }
}
