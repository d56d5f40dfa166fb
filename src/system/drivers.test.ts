import * as promiseApi from 'mysql2/promise'
import * as pg from 'pg'
import { expect, it } from 'vitest'
import { type Drivers, findDriver, registerDrivers } from './drivers.ts'

it.each<Drivers>([{ mysql2: promiseApi }, { mongodb: pg }, { postgres: pg } as Drivers])(
  'refuses to register another package as a driver (%#)',
  (drivers) => {
    expect(() => registerDrivers(drivers)).toThrow('is not one of these packages')
  },
)

const failing = (message: string) => (): never => {
  throw new Error(message)
}

it('prefers a bundled driver to the installed one', () => {
  const bundled = { Client: class {} }
  expect(findDriver('pg', () => bundled)).toBe(bundled)
})

it.each([
  ['is a stub', () => ({})],
  ['fails to load', failing('Dynamic require of "events" is not supported')],
])('uses the installed driver if the bundled one %s', (_, bundled) => {
  expect(findDriver('pg', bundled)).toHaveProperty('Pool')
})

it.each([
  "Cannot find module '#absent'\nRequire stack:",
  'Cannot require module absent',
  'Could not resolve "absent" imported by "holdfast". Is it installed?',
  'Dynamic require of "absent" is not supported',
  'Package import specifier "#absent" is not defined in package /app/package.json',
  'require is not defined in ES module scope, you can use import instead',
])('finds no driver if the bundle says: %s', (message) => {
  expect(findDriver('absent', failing(message))).toBeUndefined()
})

it.each([
  "Cannot find module 'absent-types'\nRequire stack:\n- absent",
  "Cannot find module './pool' from '/app/node_modules/absent/index.js'",
  'absent tried to access types, but it is not declared in its dependencies',
])('throws the error of a bundled driver that fails to load: %s', (message) => {
  expect(() => findDriver('absent', failing(message))).toThrow(message)
})
