import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { expect, it, onTestFinished, vi } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'

/** Returns work that fetches from a service which replies with `status` once, and then with 200. */
async function failingOnce(status: number) {
  let requests = 0
  const service = createServer((_, response) => {
    response.writeHead(++requests === 1 ? status : 200, { connection: 'close' }).end()
  })
  await once(service.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void service.close())
  return vi.fn(() => fetch(`http://127.0.0.1:${(service.address() as AddressInfo).port}`))
}

function setUp() {
  const { process } = rig()
  return { a: process().holdfast, b: process().holdfast }
}

it.each([408, 429, 500, 503, 599])(
  'returns a fetched %i only to its own caller',
  async (status) => {
    const { a, b } = setUp()
    const work = await failingOnce(status)
    const onReplay = vi.fn()
    const results = await Promise.all([a, a, a].map((each) => each.once('k', work, { onReplay })))
    results.push(await b.once('k', work, { onReplay }))
    expect(results[0]).toEqual({ ok: false, status, statusText: expect.any(String) })
    expect(results.map((result) => result.status)).toEqual([status, 200, 200, 200])
    expect([work.mock.calls.length, onReplay.mock.calls.length]).toEqual([2, 2])
  },
)

it('leaves neither a result nor a lock after a fetched failure', async () => {
  const { a, b } = setUp()
  await a.once('k', await failingOnce(503), { fingerprint: 'first' })
  expect(await b.inspect('k')).toBeNull()
  expect(await b.once('k', () => 1, { fingerprint: 'second' })).toBe(1)
})

it.each([402, 404, 409, 499])('stores a fetched %i', async (status) => {
  const { a, b } = setUp()
  const work = await failingOnce(status)
  expect([await a.once('k', work), await b.once('k', work)]).toMatchObject([{ status }, { status }])
})

it.each<[string, (fetched: Response) => { status: number }]>([
  ['a Response that the work has built', ({ status }) => new Response(null, { status })],
  ['the fields of a fetched one', ({ status, url }) => ({ status, url })],
])('stores a 503 in %s', async (_, convert) => {
  const { a, b } = setUp()
  const send = await failingOnce(503)
  for (const each of [a, b]) {
    expect(await each.once('k', () => send().then(convert))).toMatchObject({ status: 503 })
  }
})

it('does not repeat work whose result throws when it is examined', async () => {
  const { a, b } = setUp()
  const work = vi.fn(() => ({
    get [Symbol.toStringTag](): string {
      throw new Error('Unknown property.')
    },
    toJSON: () => 1,
  }))
  expect([await a.once('k', work), await b.once('k', work)]).toEqual([1, 1])
  expect(work).toHaveBeenCalledOnce()
})
