import { connect } from 'holdfast'
import { connectPostgres, postgres } from 'holdfast/postgres'
import { expect } from 'vitest'

const URL_FORM = "connect('postgres://user:password@host:5432/database')"

/** Every function that takes a client refuses this one at once, and shows what to pass instead. */
export async function expectRefused(client: unknown): Promise<void> {
  const refusal = { name: 'TypeError', message: expect.stringContaining(URL_FORM) }
  await expect(connect(client as never)).rejects.toMatchObject(refusal)
  await expect(connectPostgres(client as never)).rejects.toMatchObject(refusal)
  expect(() => postgres(client as never)).toThrow(URL_FORM)
}
