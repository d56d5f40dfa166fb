import { connect, type Holdfast } from 'holdfast'
import { expect, it } from 'vitest'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const maxPendingCalls = 8

/** Resolves to the message of a call that is refused while the lock's queue is moving. */
async function overload(holdfast: Holdfast): Promise<string> {
  let grants = 0
  let resume: (() => void) | undefined
  // The seventh holder stays, so that the eighth call keeps the queue in use.
  const work = () => (++grants === 7 ? new Promise<void>((done) => (resume = done)) : undefined)
  const call = () =>
    holdfast
      .mutex('m')
      .run(work)
      .then(() => '', String)
  const send = () => Array.from({ length: maxPendingCalls }, call)
  const first = send()
  await until(() => resume !== undefined, { what: 'the seventh grant', timeoutMs: 60_000 })
  const late = send()
  const message = await (late.at(-1) as Promise<string>)
  resume?.()
  await Promise.all([...first, ...late])
  expect(message).toContain('Its queue is moving')
  return message
}

it('advises direct only while waiters poll on PostgreSQL', { tags: ['postgresql'] }, async () => {
  await using server = await startPostgres()
  await using polling = await connect(server.url, { maxPendingCalls, direct: false })
  expect(await overload(polling)).toContain('poll every 20 ms: set the direct option')
  await using notified = await connect(server.url, { maxPendingCalls })
  // This waits for the LISTEN connection.
  await notified.diagnose()
  expect(await overload(notified)).not.toContain('poll')
})

it('advises Pub/Sub only while waiters poll on Redis', { tags: ['redis'] }, async () => {
  await using server = await startServer()
  for (const denied of ['-subscribe', '-publish', undefined]) {
    await server.call('acl', 'setuser', 'default', '+@all', ...(denied ? [denied] : []))
    await using holdfast = await connect(server.url, { maxPendingCalls })
    const message = await overload(holdfast)
    expect(message.includes('poll every 50 ms: allow Pub/Sub')).toBe(denied !== undefined)
  }
})
