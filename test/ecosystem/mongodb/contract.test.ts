// @module-tag full
// @module-tag mongodb
// @module-tag mongodb-clients
import { createRequire } from 'node:module'
import { describe } from 'vitest'
import { contractOn } from '../../engines/contract/mongodb.ts'

const load = createRequire(import.meta.url)

describe('driver 7, on a replica set of one', () => {
  contractOn({ members: 1 }, load('mongodb').MongoClient)
})
