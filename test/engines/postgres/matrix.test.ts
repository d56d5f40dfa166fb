import { connect } from 'holdfast'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { combinationsOf, exercises, rows } from '../../support/clients/matrix.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'

describe('PostgreSQL', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  beforeAll(async () => {
    server = await startPostgres()
  })
  afterAll(async () => {
    await server[Symbol.asyncDispose]()
  })

  it.each(rows.filter(({ engine }) => engine === 'postgres').flatMap(combinationsOf))(
    'hands off a $primitive and leaves no state behind',
    async ({ primitive }) => {
      const exercise = exercises.get(primitive)
      expect(exercise).toBeDefined()
      // Both install the schema concurrently.
      const [a, b] = await Promise.all([connect(server.url), connect(server.url)])
      try {
        await exercise?.(a, b, `the ${primitive}`)
      } finally {
        await a.close()
        await b.close()
      }
    },
  )
})
