// @module-tag redis
import { connect, createHoldfast } from 'holdfast'
import { Redis } from 'ioredis'
import { afterAll, beforeAll, expect, it } from 'vitest'
import { type RunningSentinel, startSentinel } from '../../../support/servers/sentinel.ts'

let group: RunningSentinel
let address: string

beforeAll(async () => {
  group = await startSentinel({ replicas: 0, sentinels: 1 })
  address = group.addresses.map(({ host, port }) => `${host}:${port}`).join()
})
afterAll(() => group.stop())

const USE_SENTINEL_URL = {
  transient: false,
  message: expect.stringMatching(/use a URL such as redis\+sentinel:\/\/.*is a Sentinel/),
}

it.each(['redis://%', 'redis://%/2', 'redis://:secret@%', 'redis+cluster://%'])(
  'suggests redis+sentinel:// if %s is a Sentinel',
  async (form) => {
    const url = form.replace('%', address)
    await expect(connect(url)).rejects.toMatchObject(USE_SENTINEL_URL)
    await using lazy = createHoldfast({ url })
    await expect(lazy.mutex('a').tryAcquire()).rejects.toMatchObject(USE_SENTINEL_URL)
  },
)

it("suggests it for the application's client too", async () => {
  const client = new Redis(`redis://${address}`, { lazyConnect: true })
  await expect(connect(client)).rejects.toMatchObject(USE_SENTINEL_URL)
  client.disconnect()
})

it('names sentinelPassword, and connects once it is set', async () => {
  await using own = await startSentinel({ replicas: 0, sentinels: 1 })
  const [sentinel] = own.sentinels
  await sentinel!.call('acl', 'setuser', 'default', 'resetpass', '>hunter2')
  const url = `redis+sentinel://:hunter2@${sentinel!.host}:${sentinel!.port}/${own.name}`
  const advice = /Sentinels need their own password; check \?sentinelPassword=/
  for (const query of ['', '?sentinelPassword=hunter3']) {
    const error: unknown = await connect(url + query).catch((caught: unknown) => caught)
    expect(error).toMatchObject({ category: 'denied', message: expect.stringMatching(advice) })
    expect(String(error)).not.toContain('hunter')
  }
  await using holdfast = await connect(`${url}?sentinelPassword=hunter2`)
  expect(await holdfast.mutex('a').run(() => 'ran')).toBe('ran')
})
