import { connect, createHoldfast } from 'holdfast'
import { expect, it } from 'vitest'
import { hidePassword, toEngineError } from '../../src/engines/postgres/errors.ts'
import { startPostgres } from '../support/servers/postgres.ts'

it('has the same outcomes if an @ follows the host', { tags: ['postgresql'] }, async () => {
  await using server = await startPostgres()
  const url = `${server.url}?supa=me@corp`
  await expect(connect(`${url}&sslmode=verify-full`)).rejects.toMatchObject({ transient: false })
  await using holdfast = createHoldfast({ url })
  await holdfast.inspect('a')
  expect(holdfast.location.address).toContain(`:${server.port}/`)
})

it("does not retry a pooler's refusal after hiding its text", () => {
  const refusal = Object.assign(new Error('no such database: a@b'), { code: '08P01' })
  const hidden = hidePassword('postgres://app:pw@db.invalid/a@b', refusal)
  expect(toEngineError({ operation: 'connect', lock: undefined }, hidden)).toMatchObject({
    transient: false,
    message: expect.not.stringContaining('a@b'),
  })
})
