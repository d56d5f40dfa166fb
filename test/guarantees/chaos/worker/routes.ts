import type { Socket } from 'node:net'

type Routes = Readonly<Record<number, number>>

/**
 * Sends the connections of this process, and of the Node processes that it starts, to other ports.
 * Clients connect to the addresses that a replica set, a Sentinel or a Cluster announces, so a URL
 * cannot make them use a proxy.
 */
export function reroute(routes: Routes): void {
  patchSockets(routes)
  const source = encodeURIComponent(`(${String(patchSockets)})(${JSON.stringify(routes)})`)
  process.env['NODE_OPTIONS'] =
    `${process.env['NODE_OPTIONS'] ?? ''} --import=data:text/javascript,${source}`
}

/** Child processes get its source, so it must use only globals. */
function patchSockets(routes: Routes): void {
  const { prototype } = process.getBuiltinModule('node:net').Socket
  const connect = Reflect.get(prototype, 'connect')
  prototype.connect = function (this: Socket, ...given: unknown[]): Socket {
    // `net.connect` passes its arguments as one array.
    const [target, ...rest] = given.flat() as [number | { port: number }, ...unknown[]]
    const rerouted =
      typeof target === 'object'
        ? { ...target, port: routes[target.port] ?? target.port }
        : (routes[target] ?? target)
    return Reflect.apply(connect, this, [rerouted, ...rest]) as Socket
  }
}
