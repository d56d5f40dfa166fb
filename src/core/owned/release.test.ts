import { expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { EngineError, type Outcome } from '../contract/errors.ts'

const HOUR = { ttlMs: 3_600_000 }

function failure(outcome: Outcome, transient: boolean): EngineError {
  return new EngineError({ engine: 'any', operation: 'release', outcome, transient, problem: 'x' })
}

async function setUp() {
  const { clock, process } = rig()
  const { holdfast, engine } = process()
  const ann = holdfast.mutex('m').ownedBy('ann')
  await ann.acquire(HOUR)
  const release = vi.spyOn(engine, 'release')
  /** The next request is valid for 2 s, and its call fails at once. */
  const failOnce = (error: unknown) =>
    release.mockImplementationOnce(async (_, options) => {
      options?.onSend?.(2000)
      throw error
    })
  return { clock, ann, release, failOnce }
}

it.each([failure('unknown', false), new Error('closed')])(
  'rejects only after the deadline of a request in doubt, with a margin: %s',
  async (error) => {
    const { clock, ann, failOnce } = await setUp()
    failOnce(error)
    const call = watch(ann.release())
    await clock.advance(2021)
    expect(call.settled).toBe(false)
    await clock.advance(1)
    expect(call.error).toBe(error)
  },
)

it('rejects at once if the request had no effect', async () => {
  const { clock, ann, failOnce } = await setUp()
  failOnce(failure('none', false))
  const call = watch(ann.release())
  await clock.advance(0)
  expect(call.error).toBeInstanceOf(EngineError)
})

it('still waits for an earlier request if its retry had no effect', async () => {
  const { clock, ann, failOnce } = await setUp()
  failOnce(failure('unknown', true))
  failOnce(failure('none', false))
  const call = watch(ann.release())
  await clock.advance(2000)
  expect(call.settled).toBe(false)
  await clock.advance(100)
  expect(call.error).toMatchObject({ outcome: 'none' })
})

it('resolves as soon as a retry gets a reply', async () => {
  const { clock, ann, failOnce } = await setUp()
  failOnce(failure('unknown', true))
  const call = watch(ann.release())
  await clock.advance(100)
  expect(call.value).toBe(true)
})

it('does not retry after an abort', async () => {
  const { clock, ann, failOnce } = await setUp()
  failOnce(failure('unknown', true))
  const stop = new AbortController()
  const call = watch(ann.release({ signal: stop.signal }))
  await clock.advance(0)
  stop.abort('stop')
  await clock.advance(10_000)
  expect(call.error).toBe('stop')
  expect(await ann.extend()).not.toBeNull()
})

it('waits after an abort for the call of an engine that reports no deadline', async () => {
  const { clock, ann, release } = await setUp()
  const reply = Promise.withResolvers<boolean>()
  release.mockReturnValueOnce(reply.promise)
  const stop = new AbortController()
  const call = watch(ann.release({ signal: stop.signal }))
  await clock.advance(0)
  stop.abort('stop')
  await clock.advance(10_000)
  expect(call.settled).toBe(false)
  reply.resolve(true)
  await clock.advance(0)
  expect(call.error).toBe('stop')
})
