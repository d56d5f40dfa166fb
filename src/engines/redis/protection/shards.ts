import type { Reply } from '../clients/base/transport.ts'

type SlotRange = readonly [first: number, last: number, primary: readonly Reply[]]

/** The lowest slot of the shard that serves `slot`, according to a CLUSTER SLOTS reply. */
export function lowestSlotOfShard(reply: Reply, slot: number): number | undefined {
  const ranges = (reply as readonly SlotRange[]).toSorted(([a], [b]) => a - b)
  const ownerOf = ([, , primary]: SlotRange) => primary.slice(0, 3).join(' ')
  const own = ranges.find(([first, last]) => first <= slot && slot <= last)
  return own && ranges.find((range) => ownerOf(range) === ownerOf(own))?.[0]
}
