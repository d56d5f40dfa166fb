// @module-tag full
// @module-tag ecosystem
// @module-tag redis
import { cpSync, mkdirSync, readFileSync } from 'node:fs'
import { request } from 'node:http'
import { basename, join } from 'node:path'
import { connect } from 'holdfast'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { ecosystemFolder } from '../support/package/ecosystem.ts'
import { Program } from '../support/processes/program.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

let server: RunningServer
let folder: string

beforeAll(async () => {
  folder = ecosystemFolder()
  cpSync(new URL('../../examples', import.meta.url), folder, { recursive: true })
  server = await startServer()
})
afterAll(() => server.stop())

/** Starts an example's server, and resolves to its URL. */
async function start(example: string, ...args: string[]): Promise<string> {
  const program = new Program(join(folder, example, 'server.mjs'), [server.url, '0', ...args])
  onTestFinished(() => program[Symbol.asyncDispose]())
  return (await program.waitForLine(/^listening on (\S+)/))[1] as string
}

it('examples/idempotency gives every retry the first response', async () => {
  const [one, two] = await Promise.all([start('idempotency'), start('idempotency')])
  const pay = async (url: string, { key = 'a', account = 7, amount = 5 } = {}) => {
    const response = await fetch(`${url}/accounts/${account}/payments`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', 'idempotency-key': key },
      body: JSON.stringify({ amount }),
    })
    return `${response.status} ${await response.text()}`
  }
  const retries = await Promise.all([one, two, one, two, one, two].map((url) => pay(url)))
  expect([...new Set([...retries, await pay(two)])]).toEqual([expect.stringMatching(/^201 .*"id"/)])
  for (const other of [await pay(one, { key: 'b' }), await pay(one, { account: 8 })]) {
    expect(other).toMatch(/^201/)
    expect(retries).not.toContain(other)
  }
  expect(await pay(two, { amount: 6 })).toMatch(/^422/)
  expect(await pay(two, { key: '' })).toMatch(/^400/)
})

it('examples/idempotency ignores the order of fields, but not that of elements', async () => {
  const url = `${await start('idempotency')}/accounts/9/payments`
  const headers = { 'content-type': 'application/json', 'idempotency-key': 'a' }
  const pay = async (body: object) => {
    const response = await fetch(url, { method: 'POST', headers, body: JSON.stringify(body) })
    return `${response.status} ${await response.text()}`
  }
  const first = await pay({ amount: 5, items: [{ id: 1, note: null }, 2] })
  expect(first).toMatch(/^201/)
  expect(await pay({ items: [{ note: null, id: 1 }, 2], amount: 5 })).toBe(first)
  expect(await pay({ amount: 5, items: [2, { id: 1, note: null }] })).toMatch(/^422/)
})

it("examples/tus rejects an aborted wait with tus's own error", async () => {
  const { holdfastLocker } = await import(join(folder, 'tus/locker.mjs'))
  await using holdfast = await connect(server.url)
  const locker = holdfastLocker(holdfast)
  const controller = new AbortController()
  // The holder is asked to release, and keeps the lock.
  await locker.newLock('id').lock(new AbortController().signal, () => controller.abort())
  await expect(locker.newLock('id').lock(controller.signal, () => {})).rejects.toEqual({
    status_code: 500,
    body: 'failed to acquire lock before timeout',
  })
})

it('examples/tus resumes a stalled upload on another server', async () => {
  const uploads = join(folder, 'uploads')
  mkdirSync(uploads)
  const [one, two] = await Promise.all([start('tus', uploads), start('tus', uploads)])
  const tus = { 'tus-resumable': '1.0.0' }
  const patch = (offset: string) => ({
    method: 'PATCH',
    headers: { ...tus, 'content-type': 'application/offset+octet-stream', 'upload-offset': offset },
  })
  const headers = { ...tus, 'upload-length': '10' }
  const created = await fetch(`${one}/files`, { method: 'POST', headers })
  const id = basename(created.headers.get('location') ?? '')
  const contents = () => readFileSync(join(uploads, id), 'utf8')

  const stalled = request(`${one}/files/${id}`, patch('0'))
  const ended = new Promise((resolve) => stalled.on('error', resolve).on('response', resolve))
  stalled.write('01234')
  await until(() => contents() === '01234', { what: 'the first half' })

  const head = await fetch(`${two}/files/${id}`, { method: 'HEAD', headers: tus })
  expect([head.status, head.headers.get('upload-offset')]).toEqual([200, '5'])
  await ended
  const resumed = await fetch(`${two}/files/${id}`, { ...patch('5'), body: '56789' })
  expect([resumed.status, contents()]).toEqual([204, '0123456789'])
}, 60_000)
