// @module-tag postgresql
// @module-tag pgbouncer
// @module-tag prisma8
import { defineContract, postgres18, postgresDriver } from '@prisma/orm-postgres/contract-builder'
import prisma from '@prisma/orm-postgres/runtime'
import { describeLibraries, opened } from '../postgres/once-in/scenarios.ts'

const contract = defineContract(
  { requiredCapabilities: [...postgres18, ...postgresDriver] },
  () => ({ models: {} }),
)

describeLibraries({
  'Prisma 8': {
    roundTrips: { first: 5, replay: 4 },
    open(url) {
      const db = prisma({ url, contract })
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
        close: () => db.close(),
      })
    },
  },
})
