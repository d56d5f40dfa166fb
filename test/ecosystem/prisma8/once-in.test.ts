// @module-tag postgresql
// @module-tag pgbouncer
// @module-tag prisma8
import { defineContract, postgres18, postgresDriver } from '@prisma/orm-postgres/contract-builder'
import prisma from '@prisma/orm-postgres/runtime'
import pg from 'pg'
import { describeLibraries, opened } from '../postgres/once-in/scenarios.ts'

const contract = defineContract(
  { requiredCapabilities: [...postgres18, ...postgresDriver] },
  () => ({ models: {} }),
)

describeLibraries({
  'Prisma 8': {
    roundTrips: { first: 5, replay: 4 },
    open(url) {
      // Prisma's own pool sends a startup parameter that PgBouncer refuses.
      const pool = new pg.Pool({ connectionString: url })
      const db = prisma({ pg: pool, contract })
      return opened<Parameters<Parameters<typeof db.transaction>[0]>[0]>({
        pool: db,
        transaction: (work) => db.transaction(work),
        execute: (one, text) =>
          one.execute(
            one.raw
              .sql(Object.assign([text], { raw: [text] }))
              .affectedCount()
              .build(),
          ),
        close: () => db.close().then(() => pool.end()),
      })
    },
  },
})
