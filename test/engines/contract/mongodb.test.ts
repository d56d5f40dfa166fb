import { describe } from 'vitest'
import { contractOn } from './mongodb.ts'

describe('a MongoDB replica set of one', { tags: ['mongodb'] }, () => {
  contractOn({ members: 1 })
})

describe('a MongoDB replica set of three', { tags: ['mongodb', 'full'] }, () => {
  contractOn({ members: 3 })
})

describe('a standalone MongoDB 5.0', { tags: ['mongodb-5.0', 'full'] }, () => {
  contractOn({ standalone: true, version: 'mongodb-5.0' })
})
