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

it('prefers the installed driver to a bundled one', () => {
  expect(findDriver('pg', () => ({ Client: class {} }))).toHaveProperty('Pool')
})
