// @module-tag full
// @module-tag postgresql
// @module-tag tenants-example
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { request } from 'node:http'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { cleanEnvironment, root } from '../support/package/packed.ts'
import { Program } from '../support/processes/program.ts'
import { reaper } from '../support/servers/reaper.ts'
import { until } from '../support/until.ts'

const launcher = join(root, 'scripts/demo/example.mjs')

it('passes the type check and its own tests', async () => {
  await using program = new Program(launcher, ['test'])
  expect(await program.end(), program.lines.join('\n')).toBe(0)
  expect(program.all(/ pass [1-9]/)).toHaveLength(1)
})

it('starts on its own database, and finishes an accepted payment after Ctrl-C', async () => {
  // A terminal signals the whole process group.
  const env = { ...cleanEnvironment(), PORT: '0' }
  const child = spawn(process.execPath, [launcher], { env, detached: true })
  reaper.watchProcess(child)
  const closed = once(child, 'close')
  let [out, err] = ['', '']
  child.stdout.on('data', (text) => (out += text))
  child.stderr.on('data', (text) => (err += text))
  const listening = () => /listening on (\S+)\n/.exec(out)?.[1] ?? child.exitCode !== null
  const origin = await until(listening, { what: 'the service', timeoutMs: 300_000 })
  expect(origin, out + err).toMatch(/^http/)

  const headers = { 'content-type': 'application/json', 'idempotency-key': 'order-1' }
  const body = JSON.stringify({ cron: '0 9 * * *' })
  await fetch(`${origin}/tenants/acme/schedule`, { method: 'PUT', headers, body })
  // With the default refreshMs, this works only if the route waits for a list.
  expect((await fetch(`${origin}/tenants/acme/reports`, { method: 'POST' })).status).toBe(202)
  const options = { method: 'POST', headers: { ...headers, expect: '100-continue' }, agent: false }
  const payment = request(`${origin}/tenants/acme/payments`, options)
  await once(payment, 'continue')

  process.kill(-(child.pid as number), 'SIGINT')
  const isClosed = () => fetch(`${origin}/health`).then(() => false, Boolean)
  await until(isClosed, { what: 'the server to stop listening', timeoutMs: 60_000 })
  const [response] = await once(payment.end('{"amount":5}'), 'response')
  expect(response.resume().statusCode).toBe(201)
  expect([await closed, err]).toEqual([[0, null], ''])
})
