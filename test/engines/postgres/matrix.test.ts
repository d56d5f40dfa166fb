import { connect } from 'holdfast'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { combinationsOf, exercises, rows } from '../../support/matrix.ts'
import { type RunningPostgres, startPostgres } from '../../support/postgres.ts'

describe('PostgreSQL', { tags: ['postgresql'] }, () => {
  let server: RunningPostgres
  beforeAll(async () => {
    server = await startPostgres()
  })
  afterAll(async () => {
    await server[Symbol.asyncDispose]()
  })

  it.each(rows.filter(({ engine }) => engine === 'postgres').flatMap(combinationsOf))(
    'hands a $primitive over and leaves nothing behind',
    async ({ primitive }) => {
      const exercise = exercises.get(primitive)
      expect(exercise).toBeDefined()
      // They make the schema at the same moment.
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
