import { createHoldfast } from 'holdfast'
import { faultyEngine, seededRandom } from 'holdfast/testing'
import { describe, expect, it, vi } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'
import { lazyEngine } from '../../connect/lazy-engine.ts'
import { withNamespace } from '../../connect/namespaced-engine.ts'
import { memory } from '../../engines/memory/index.ts'
import type { Engine, Records } from '../contract/engine.ts'

function setUp() {
  const { clock, store, process } = rig()
  const open = () => {
    const engine = memory({ clock, store })
    return { engine, records: engine.records as Records, a: process({ engine }).holdfast }
  }
  return { clock, open, ...open() }
}

/** Runs `step` just before the engine's next claim, and so after the call's first read. */
function beforeClaim(engine: Engine, step: () => unknown): void {
  const acquire = engine.acquire.bind(engine)
  vi.spyOn(engine, 'acquire').mockImplementationOnce(async (claim) => {
    await step()
    return await acquire(claim)
  })
}

describe('a first once call', () => {
  it('reads only once if the grant confirms that there is no result', async () => {
    const { a, records } = setUp()
    const read = vi.spyOn(records, 'read')
    expect(await a.once('k', () => 1)).toBe(1)
    expect(read).toHaveBeenCalledOnce()
  })

  it('reads again if the engine ignores checksResult', async () => {
    const { a, engine, records } = setUp()
    const acquire = engine.acquire.bind(engine)
    vi.spyOn(engine, 'acquire').mockImplementation((claim) =>
      acquire({ ...claim, checksResult: false }),
    )
    const read = vi.spyOn(records, 'read')
    expect(await a.once('k', () => 1)).toBe(1)
    expect(read).toHaveBeenCalledTimes(2)
  })

  it('replays a result that was stored between its read and its claim', async () => {
    const { a, engine, open } = setUp()
    beforeClaim(engine, () => open().a.once('k', () => 'first'))
    expect(await a.once('k', () => 'second')).toBe('first')
  })

  it('replays it from a wrapper that spreads the reply and stores results itself', async () => {
    const { open } = setUp()
    let stored: string | null = null
    const [first, second] = [open(), open()]
    for (const { records } of [first, second]) {
      const read = records.read.bind(records)
      records.read = async (...query) => ({ ...(await read(...query)), value: stored })
      records.write = async (_, { value }) => {
        stored = value
        return true
      }
    }
    beforeClaim(second.engine, () => first.a.once('k', () => 'first'))
    expect(await second.a.once('k', () => 'second')).toBe('first')
  })

  type Wrap = (records: Records, own: Pick<Records, 'read' | 'write'>) => Records
  const STYLES: Record<string, Wrap> = {
    'a spread': (records, own) => ({ ...records, ...own }),
    'a Proxy': (records, own) =>
      new Proxy(records, { get: (_, key) => Reflect.get(key in own ? own : records, key) }),
    'Object.create': (records, own) => Object.assign(Object.create(records), own),
    'patched methods': (records, own) => Object.assign(records, own),
  }

  describe.each(Object.entries(STYLES))('behind a fallback store made with %s', (_, wrap) => {
    it.each([
      ['on the engine', undefined, undefined],
      ['under a namespace', undefined, 'shop'],
      ['over a namespace', 'shop', undefined],
    ])('replays a result that only that store has, %s', async (_, inner, namespace) => {
      const { clock, store } = rig()
      let stored: string | undefined
      const open = () => {
        const engine = withNamespace(memory({ clock, store }), inner)
        const records = engine.records as Records
        const read = records.read.bind(records)
        const wrapped = wrap(records, {
          read: async (...query) => (stored ? { value: stored, nowMs: 0 } : await read(...query)),
          async write(_, { value }) {
            stored = value
            return true
          },
        })
        return createHoldfast({ engine: Object.assign(engine, { records: wrapped }), namespace })
      }
      const [first, second] = [open(), open()]
      beforeClaim(second.engine, () => first.once('k', () => 'first'))
      expect(await second.once('k', () => 'second')).toBe('first')
    })
  })

  it('reads only once through the built-in wrappers', async () => {
    const { clock, engine, records } = setUp()
    const read = vi.spyOn(records, 'read')
    const load = async () => faultyEngine(engine, { clock, random: seededRandom(1), plan: [] })
    const { name, guarantees } = engine
    const lazy = lazyEngine({
      name,
      guarantees,
      clock,
      hasRecords: true,
      maxWaitMs: undefined,
      load,
      onConnect() {},
    })
    expect(await createHoldfast({ engine: lazy, namespace: 'shop' }).once('k', () => 1)).toBe(1)
    expect(read).toHaveBeenCalledOnce()
  })

  it('does not start its work if a listener of the grant aborts it', async () => {
    const { a } = setUp()
    const [controller, reason, work] = [new AbortController(), new Error('stop'), vi.fn()]
    a.on('granted', () => controller.abort(reason))
    await expect(a.once('k', work, { signal: controller.signal })).rejects.toBe(reason)
    expect(work).not.toHaveBeenCalled()
    expect(await a.once('k', () => 2)).toBe(2)
  })
})
