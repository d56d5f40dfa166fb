import { type LogStore, systemClock } from 'holdfast/engine'
import { storeContract } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { ArrayServer } from './array-store.ts'
import { storeFailures } from './store-failures.ts'

const shared = new ArrayServer(systemClock)
storeContract({ name: 'an array', describe, it, open: () => shared.client() })
storeContract({ name: 'an array with every option', describe, it, open: () => shared.fullClient() })

const faults: [fault: string, failure: RegExp, inject: (store: LogStore) => Partial<LogStore>][] = [
  ['never compacts', /^compacts/m, () => ({ compact: async () => {} })],
  ['ignores positions', /^omits only/, () => ({ acceptsPositions: true })],
  [
    'mixes up the replies of a shared call',
    /^gives the same results/,
    (store) => ({
      appendMany: (all, signal) =>
        Promise.all(all.toReversed().map((one) => store.append(one, signal))),
    }),
  ],
  ['never deletes', /expired log still exists/, () => ({ prune: async () => false })],
  [
    'ignores the case of names',
    /shares a log/,
    (store) => ({
      append: (one, signal) => store.append({ ...one, name: one.name.toLowerCase() }, signal),
    }),
  ],
  [
    'stores keepMs in 32 bits',
    /shortened keepMs/,
    (store) => ({
      append: (one, signal) => store.append({ ...one, keepMs: one.keepMs | 0 }, signal),
    }),
  ],
  [
    'lists every page from the start',
    /^compares and lists/,
    (store) => ({ names: (query, signal) => store.names({ ...query, after: '' }, signal) }),
  ],
]

it.concurrent.each(faults)('fails a store that %s', async (_, failure, inject) => {
  const store = new ArrayServer(systemClock).client()
  expect(await storeFailures(() => ({ ...store, ...inject(store) }), 500)).toMatch(failure)
})
