import { connect } from 'holdfast'
import { describe } from 'vitest'
import { startPostgres } from '../support/postgres.ts'
import { webLocksSpecification } from '../web-locks/specification.ts'

describe('Web Locks on PostgreSQL', { tags: ['postgresql'] }, () => {
  webLocksSpecification(async () => {
    const server = await startPostgres()
    return {
      holdfast: (options) => connect(server.url, options),
      stop: async () => await server[Symbol.asyncDispose](),
    }
  })
})
