import type { HoldfastOptions } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { CALLBACKS, sharedRig, type Work } from '../../../test/support/callbacks.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const WARNING = { code: 'work-after-release', seen: expect.stringContaining('lock "m"') }
const assertSignal: Work = ({ signal }) => signal.throwIfAborted()
const readSignal: Work = ({ signal }) => signal.aborted

function start(options?: HoldfastOptions) {
  const rig = sharedRig()
  const fail = () => sleep(rig.clock, 10).then(() => Promise.reject(new Error('declined')))
  return { ...rig, holdfast: rig.process(options).holdfast, fail }
}

// A callback of Web Locks has no async context of its own, and a failure aborts a leader's signal.
describe.each(Object.entries(CALLBACKS).filter(([name]) => !['Web Locks', 'lead'].includes(name)))(
  '%s',
  (_, call) => {
    /** Runs `steps` in a branch that outlives its callback. */
    async function warningsAfter(steps: Work[], options?: HoldfastOptions, isCaught = false) {
      const { clock, holdfast, warnings, fail } = start(options)
      let hasResumed = false
      const work: Work = (context) => {
        const branch = sleep(clock, 100).then(() => {
          hasResumed = true
          for (const step of steps) step(context)
        })
        const both = Promise.all([branch, fail()])
        return isCaught ? both.catch(() => 'logged') : both
      }
      watch(Promise.resolve(call(holdfast, work)))
      await clock.advance(1500)
      expect(hasResumed).toBe(true)
      return warnings
    }

    it('warns once per process if a late branch asserts its signal', async () => {
      expect(await warningsAfter([assertSignal])).toMatchObject([WARNING])
      expect(await warningsAfter([assertSignal, assertSignal])).toEqual([])
    })

    it('allows a late branch one read, but not two', async () => {
      expect(await warningsAfter([readSignal])).toEqual([])
      expect(await warningsAfter([readSignal, readSignal])).toMatchObject([WARNING])
    })

    it('is quiet after a success, after a loss, and if abortOnRelease is set', async () => {
      expect(await warningsAfter([assertSignal], {}, true)).toEqual([])
      for (const options of [
        { maxHoldMs: 5 },
        { abortOnRelease: true },
        { abortOnRelease: false },
      ]) {
        expect(await warningsAfter([assertSignal], options)).toEqual([])
      }
    })
  },
)

it('warns of a branch that holds a nested lock', async () => {
  const { clock, holdfast, warnings, fail } = start()
  const save: Work = (outer) =>
    holdfast.mutex('item').run(() => sleep(clock, 100).then(() => assertSignal(outer)))
  watch(holdfast.mutex('m').run((lease) => Promise.all([save(lease), fail()])))
  await clock.advance(200)
  expect(warnings).toMatchObject([WARNING])
})

it('lets the caller check the signal, even if an earlier callback has started it', async () => {
  const { clock, holdfast, warnings, fail } = start()
  let checks = 0
  const caller = async () => {
    let signal: AbortSignal | undefined
    const work: Work = (lease) => {
      signal = lease.signal
      return fail()
    }
    await expect(holdfast.mutex('m').run(work)).rejects.toThrow('declined')
    signal!.throwIfAborted()
    checks += 1
  }
  void caller()
  await holdfast.mutex('earlier').run(() => void sleep(clock, 50).then(caller))
  await clock.advance(100)
  expect([checks, warnings]).toEqual([2, []])
})

it('is quiet if the loss of one member has aborted the signal of all()', async () => {
  const { clock, holdfast, warnings, fail } = start()
  const locks = holdfast.all(['m', holdfast.mutex('n', { maxHoldMs: 5 })])
  let branch: Promise<unknown> | undefined
  watch(
    locks.run((lease) => {
      branch = sleep(clock, 100).then(() => assertSignal(lease))
      return Promise.all([branch, fail()])
    }),
  )
  await clock.advance(200)
  await expect(branch).rejects.toMatchObject({ reason: 'overdue' })
  expect(warnings).toEqual([])
})
