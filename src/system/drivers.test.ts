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

it("loads the installed driver instead of a bundler's empty stub", () => {
  expect(findDriver('pg', () => ({}))).toHaveProperty('Client')
})
