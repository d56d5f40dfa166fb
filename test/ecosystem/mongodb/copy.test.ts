// @module-tag full
// @module-tag mongodb
// @module-tag mongodb-clients
// @module-tag openssl
// @module-tag tracing
import { createRequire } from 'node:module'
import { describe, it } from 'vitest'
import {
  expectHolderToStayAlive,
  expectLocksDespiteFullPool,
  expectScriptToExit,
} from '../../engines/mongodb/applications.ts'
import { copyTests } from '../../engines/mongodb/copies.ts'
import { sharedServer } from '../../engines/mongodb/support.ts'

const from = import.meta.url
const load = createRequire(from)
const tracer = new URL('../tracing/tracer.mjs', from).href

const NEWEST = { title: 'driver 8', from: new URL('../../..', from).href, name: 'mongodb' }
const OTHERS = [
  { title: 'driver 7', from, name: 'mongodb' },
  { title: 'driver 6.13', from, name: 'mongodb6' },
  { title: 'Mongoose 9', from, name: 'mongoose' },
  { title: 'Mongoose 8', from, name: 'mongoose8' },
]
/** OpenTelemetry does not trace driver 8. */
const TRACED = [
  { title: 'driver 7 under OpenTelemetry', from, name: 'mongodb', tracer },
  { title: 'Mongoose 9 under OpenTelemetry', from, name: 'mongoose', tracer },
]

describe.each([
  ['7', 'mongodb'],
  ['6.13', 'mongodb6'],
])('the copy of a client of driver %s', (_, name) => copyTests(() => load(name).MongoClient))

describe('an application', () => {
  const server = sharedServer()

  it.concurrent.each([NEWEST, ...OTHERS, ...TRACED])(
    'with $title loses no lease and repeats no work if its pool is full for longer than the TTL',
    (library) => expectLocksDespiteFullPool(library, server.newUrl(), 70_000),
    240_000,
  )

  it.each(OTHERS)('with $title exits after it closes its client', (library) =>
    expectScriptToExit(library, server.newUrl()),
  )

  it.each(OTHERS)('with $title keeps running while it holds a lock', (library) =>
    expectHolderToStayAlive(library, server.newUrl()),
  )
})
