// @module-tag mongodb
// @module-tag openssl
import { MongoClient } from 'mongodb'
import { describe, it } from 'vitest'
import {
  expectHolderToStayAlive,
  expectLocksDespiteFullPool,
  expectScriptToExit,
} from './applications.ts'
import { copyTests } from './copies.ts'
import { sharedServer } from './support.ts'

describe('the copy of a client', () => copyTests(() => MongoClient))

describe('an application with its own client', () => {
  const server = sharedServer()
  const library = { from: import.meta.url, name: 'mongodb' }

  it('renews a lease and stores a result while its pool is full', () =>
    expectLocksDespiteFullPool(library, server.newUrl(), 0))

  it('exits after it closes its client', () => expectScriptToExit(library, server.newUrl()))

  it('keeps running while it holds a lock', () => expectHolderToStayAlive(library, server.newUrl()))
})
