import { mayNotFire } from '../../../support/faults/armed.ts'
import type { Proxy } from '../../../support/network/proxy.ts'
import { type Fault, type Faults, fault } from '../fault.ts'
import type { Random } from '../random.ts'

/** Affects one process for up to `maxMs`. On a quorum, that is its link to one node or to all. */
function onLinks(
  need: 'network' | 'resp',
  maxMs: number,
  start: (link: Proxy, random: Random) => unknown,
): Fault {
  return fault({ needs: [need] }, async ({ target, random, wait }) => {
    const { links: all } = target()
    const links = random.chance(0.5) ? all : [random.pick(all)]
    // The process may send nothing on a link before it is healed.
    await Promise.all(links.map(async (link) => await mayNotFire(() => start(link, random))))
    await wait(maxMs / 20, maxMs)
    for (const link of links) {
      link.heal({ stuck: random.pick(['deliver', 'drop'] as const) })
      await link.accept()
    }
  })
}

export const faults: Faults = {
  'connections-cut': onLinks('network', 100, (link) => link.dropConnections()),

  'half-close': {
    isSilent: true,
    ...onLinks('network', 100, (link, random) =>
      link.halfClose(random.pick(['requests', 'replies'] as const)),
    ),
  },

  'connections-refused': {
    family: 'outage',
    weight: 2,
    ...onLinks('network', 12_000, async (link) => {
      await link.refuse()
      link.dropConnections()
    }),
  },

  partition: {
    family: 'outage',
    isSilent: true,
    weight: 2,
    ...onLinks('network', 12_000, (link, random) =>
      link.blackHole(random.pick(['requests', 'replies', 'both'] as const)),
    ),
  },

  'slow-network': onLinks('network', 8000, (link, random) => {
    if (random.chance(0.3)) link.throttle({ bytesPerSecond: 20_000 })
    link.delay({ requestMs: random.between(1, 400), replyMs: random.between(1, 400) })
  }),

  'lost-requests': onLinks('resp', 2000, (link) => link.cutBeforeServer('eval', 3)),

  'lost-replies': onLinks('resp', 2000, (link) => link.cutAfterServer('eval', 3)),

  'lost-notifications': onLinks('resp', 8000, (link, random) =>
    link.dropMessages({ probability: random.between(0.5, 1), seed: random.seed() }),
  ),
}
