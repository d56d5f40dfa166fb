// The cases in which the manual advises against `reentrant`, and its remedies.
import { AsyncResource } from 'node:async_hooks'
import { EventEmitter } from 'node:events'
import type { Lease } from 'holdfast'
import { expect, it } from 'vitest'
import { sharedRig } from '../../../test/support/callbacks.ts'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const REENTRANT = { reentrant: true }

/** Like a query builder, it starts only when it is awaited. */
function lazy<T>(start: () => Promise<T>): PromiseLike<T> {
  // oxlint-disable-next-line no-thenable -- The subject of the test.
  return { then: (resolve, reject) => start().then(resolve, reject) }
}

it.each([
  [{}, ['held']],
  [REENTRANT, ['released']],
  [{ ...REENTRANT, abortOnRelease: true }, []],
])('lets an event listener with %j write under the leases %j', async (options, expected) => {
  const { clock, process } = rig()
  const mutex = process().holdfast.mutex('m')
  const writes: string[] = []
  const write = async (lease: Lease) => {
    await sleep(clock, 10)
    lease.signal.throwIfAborted()
    writes.push(lease.state)
  }
  const emitter = new EventEmitter().on('saved', () => watch(mutex.run(write, options)))
  await mutex.run(() => emitter.emit('saved'), options)
  await clock.advance(100)
  expect(writes).toEqual(expected)
})

it("admits another request's queued task, unless that task is bound", async () => {
  const mutex = rig().process().holdfast.mutex('m')
  const task = async () => (await mutex.tryRun(() => {}, REENTRANT)).ran
  const queue = [task, AsyncResource.bind(task)]
  expect(await mutex.run(() => Promise.all(queue.map((next) => next())))).toEqual([true, false])
})

it('lets a lazy query reenter only if the callback awaits it', async () => {
  const mutex = rig().process().holdfast.mutex('m')
  const query = lazy(() => mutex.tryRun(() => {}, REENTRANT))
  expect(await mutex.run(async () => await query)).toMatchObject({ ran: true })
  expect(await mutex.run(() => query)).toMatchObject({ ran: false })
})

it('queues the unawaited hook of a returned lazy query', async () => {
  const { clock, process } = rig()
  const mutex = process().holdfast.mutex('m')
  const hook = () => mutex.run((lease) => sleep(clock, 10).then(() => lease.held), REENTRANT)
  const followUp = await mutex.run(() => lazy(async () => watch(hook())))
  await clock.advance(100)
  expect(followUp.value).toBe(true)
})

it('recommends reentrant only with its condition', async () => {
  const { clock, process, warnings } = sharedRig()
  const mutex = process().holdfast.mutex('m')
  const nested = watch(mutex.run(() => mutex.run(() => {}, { timeoutMs: 30_000 })))
  await clock.advance(31_000)
  const advice = expect.stringMatching(/reentrant[^.]* one at a time/)
  expect([warnings, nested.error]).toMatchObject([[{ advice }], { message: advice }])
})
