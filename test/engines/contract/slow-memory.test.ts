import type { Engine } from 'holdfast'
import { type ContractEnvironment, engineContract } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { memoryWorld } from './memory-world.ts'

/** A world in which `around` runs each acquire, renewal and release. */
async function intercepted(
  around: (call: () => Promise<object>, world: ContractEnvironment) => Promise<object>,
): Promise<ContractEnvironment> {
  const world = await memoryWorld()
  const originals = new Map<Engine, Engine>()
  return {
    ...world,
    async engine() {
      const original = await world.engine()
      const engine = new Proxy(original, {
        get(target, key) {
          const member = Reflect.get(target, key)
          if (key !== 'acquire' && key !== 'renew' && key !== 'release') return member
          return (...args: unknown[]) => around(() => member(...args), world)
        },
      })
      originals.set(engine, original)
      return engine
    },
    loseReply: async (engine) => await world.loseReply?.(originals.get(engine)!),
  }
}

function propertiesOf(start: () => Promise<ContractEnvironment>) {
  const properties: { title: string; run: () => Promise<void> }[] = []
  engineContract({
    name: 'memory',
    start,
    describe: (_, body) => body(),
    it: (title, body) => properties.push({ title, run: () => body({ skip: expect.unreachable }) }),
  })
  return properties
}

describe('the contract on a slow machine', () => {
  it.each([1, 2, 3, 4, 5, 6, 7, 8])('passes if call %i of each property stalls', async (nth) => {
    let calls = 0
    const start = () =>
      intercepted(async (call, world) => {
        if (++calls === nth) await world.advance(1500)
        return await call()
      })
    const failures: string[] = []
    for (const { title, run } of propertiesOf(start)) {
      calls = 0
      await run().catch((error) => failures.push(`${title}: ${error}`))
    }
    expect(failures).toEqual([])
  })

  it('passes if a waiter is first asked to poll, as when its listener connects late', async () => {
    const start = async (): Promise<ContractEnvironment> => {
      const world = await memoryWorld()
      const engine = async () => {
        const original = await world.engine()
        const wait = original.wait.bind(original)
        const hints = [{ state: 'waiting', ahead: 0, ticket: 0, lookMs: 0 } as const]
        original.wait = async (entry, signal) =>
          (!signal.aborted && hints.pop()) || (await wait(entry, signal))
        return original
      }
      return { ...world, engine }
    }
    const failures: string[] = []
    for (const { title, run } of propertiesOf(start)) {
      await run().catch((error) => failures.push(`${title}: ${error}`))
    }
    expect(failures).toEqual([])
  })

  it.each([
    ['a second holder', 'excludes other callers in any process', { state: 'held' }],
    ['a falling fencing token', 'grows after a lease expired', { fence: 1 }],
  ])('fails for %s that appears only once, during a stall', async (_, title, wrong) => {
    let calls = 0
    const start = () =>
      intercepted(async (call, world) => {
        if (++calls !== 2) return await call()
        await world.advance(1500)
        return { ...(await call()), ...wrong }
      })
    const property = propertiesOf(start).find((one) => one.title === title)
    await expect(property?.run()).rejects.toMatchObject({ code: 'ERR_ASSERTION' })
  })
})
