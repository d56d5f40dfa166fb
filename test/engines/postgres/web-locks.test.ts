// @module-tag full
import { connect } from 'holdfast'
import { describe } from 'vitest'
import { webLocksSpecification } from '../../compat/web-locks/specification.ts'
import { startPostgres } from '../../support/servers/postgres.ts'

describe('Web Locks on PostgreSQL', { tags: ['postgresql'] }, () => {
  webLocksSpecification(async () => {
    const server = await startPostgres()
    return {
      holdfast: (options) => connect(server.url, options),
      stop: async () => await server[Symbol.asyncDispose](),
    }
  })
})
