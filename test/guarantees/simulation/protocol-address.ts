import type { Socket } from 'node:net'
import type { SimulatedClock } from 'holdfast/testing'
import type { Chance } from './chance.ts'
import { type Answer, ProtocolNetwork, Refusal, type Session } from './protocol-network.ts'
import type { Execution } from './protocol-world.ts'

const SERVERS = 2

/**
 * One address in front of a primary and its replica, whose roles are switched with nothing lost.
 * The old primary cuts no connection, and the address leads to the new one at once or a little
 * later.
 */
export class ProtocolAddress {
  readonly executions = new Map<string, Execution[]>()
  readonly #chance: Chance
  readonly #network: ProtocolNetwork
  readonly #lists = new Map<string, number>()
  #primary = 0
  #leadsTo = 0

  constructor(clock: SimulatedClock, chance: Chance) {
    this.#chance = chance
    this.#network = new ProtocolNetwork(clock, chance, (...request) => this.#run(...request))
  }

  connect(): Promise<Socket> {
    return this.#network.connect(() => this.#leadsTo)
  }

  get connections(): number {
    return this.#network.connections
  }

  strike(): void {
    if (this.#chance.happens(0.5)) this.#network.strike(SERVERS)
    else this.#switchRoles()
  }

  /** The last thing that happens is a switch that cuts nobody off: who stays behind is found. */
  heal(): void {
    this.#primary = 1 - this.#primary
    this.#leadsTo = this.#primary
    this.#network.heal()
  }

  #switchRoles(): void {
    const old = this.#primary
    this.#primary = 1 - old
    const lateMs = this.#chance.happens(0.5) ? 0 : this.#chance.between([0, 500])
    const cuts = this.#chance.happens(0.3)
    this.#network.later(lateMs, () => {
      this.#leadsTo = this.#primary
      if (!cuts) return
      for (const session of this.#network.sessions) {
        if (session.node === old) this.#network.cut(session)
      }
    })
  }

  #run(session: Session, [name = '', ...args]: readonly string[]): Answer | Refusal {
    const isPrimary = session.node === this.#primary
    const [key = '', text = ''] = args
    switch (name) {
      case 'hello':
        return ['server', 'redis', 'proto', 2, 'id', 1, 'role', isPrimary ? 'master' : 'replica']
      case 'ping':
        return 'PONG'
      case 'subscribe':
        session.channels.add(key)
        return ['subscribe', key, 1]
      case 'publish':
        // What the primary says goes on to the listeners of its replica, and is not counted there.
        if (isPrimary) this.#network.later(1, () => this.#publish(1 - session.node, key, text))
        return this.#publish(session.node, key, text)
      case 'rpush':
        return isPrimary
          ? this.#push(key, text)
          : new Refusal("READONLY You can't write against a read only replica.")
      default:
        return new Refusal(`ERR unknown command '${name}'`)
    }
  }

  #publish(server: number, channel: string, text: string): number {
    const listeners = [...this.#network.sessions].filter(
      ({ node, channels }) => node === server && channels.has(channel),
    )
    for (const each of listeners) this.#network.push(each, ['message', channel, text])
    return listeners.length
  }

  #push(key: string, id: string): number {
    const reply = (this.#lists.get(key) ?? 0) + 1
    this.#lists.set(key, reply)
    this.executions.set(id, [...(this.executions.get(id) ?? []), { id, reply }])
    return reply
  }
}
