import { slotOfKey } from '../clients/base/slots.ts'
import type { RedisFailure, Transport } from '../clients/base/transport.ts'

/** How clustered services and proxies refuse a script whose keys are on different shards. */
const CROSS_SHARD = /CROSSSLOT|same (hash )?(slot|shard|node|server)|cross[- ](slot|shard)/i

export function isCrossShard({ message }: RedisFailure): boolean {
  return CROSS_SHARD.test(message)
}

/** Decides which locks may share a script. */
export class KeyGroups {
  readonly #prefix: string
  #scope: 'server' | 'slot' | 'lock'

  constructor({ keyPrefix, topology }: Transport, prefix: string) {
    this.#prefix = keyPrefix + prefix
    this.#scope = topology === 'cluster' ? 'slot' : 'server'
  }

  get spansSlots(): boolean {
    return this.#scope === 'server'
  }

  of(name: string): number | string {
    if (this.#scope === 'server') return -1
    return this.#scope === 'slot' ? slotOfKey(this.#prefix + name) : name
  }

  /**
   * Makes the groups smaller, after the server refused a script with the keys of these locks. If
   * they share a slot, a clock mark among the keys is the more likely reason.
   */
  separate(names: readonly string[], hasMark: boolean): void {
    if (new Set(names).size === 1 || this.#scope === 'lock') return
    const slots = new Set(names.map((name) => slotOfKey(this.#prefix + name)))
    if (slots.size > 1) this.#scope = 'slot'
    else if (!hasMark) this.#scope = 'lock'
  }
}
