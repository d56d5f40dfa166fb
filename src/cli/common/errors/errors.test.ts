import { expect, it } from 'vitest'
import { loadDriver } from '../../../engines/shared/driver.ts'
import { toEngineError } from '../../../engines/sqlite/driver/errors.ts'
import { connect } from '../../../index.ts'
import { connectTo } from '../connection.ts'
import { toCliError } from './errors.ts'
import { EXIT } from './exit.ts'

/** What the CLI prints for the error that `fail` throws, whatever the library's wording is. */
function printed(fail: () => unknown, url = 'sqlite:'): string {
  try {
    return `no error: ${typeof fail()}`
  } catch (error) {
    return (toCliError(Object.assign(error as Error, { message: 'Reworded.' }), url) as Error)
      .message
  }
}

it('names the path at which the default database file cannot be created', () => {
  const cause = Object.assign(new Error('lstat'), { code: 'ENOTDIR', path: "/o'brien/state" })
  const fail = () => {
    throw toEngineError({ operation: 'connect', lock: undefined }, 'locks.db', cause, 'none')
  }
  expect(printed(fail)).toContain("the default database file (ENOTDIR: /o'brien/state). Set")
  expect(printed(fail, 'sqlite:?namespace=shop')).toBe(printed(fail))
  expect(printed(fail, 'sqlite:locks.db')).toBe('Reworded.')
})

it('says how to install a missing driver', () => {
  expect(printed(() => loadDriver('absent-driver'), 'mysql://host')).toContain(
    'mysql:// URLs require the absent-driver package. Run "npm install absent-driver"',
  )
})

async function reworded(fail: () => unknown, url = 'sqlite:'): Promise<unknown> {
  try {
    return await fail()
  } catch (error) {
    return toCliError(Object.assign(error as Error, { message: 'Reworded.' }), url)
  }
}

it.each([
  ['etcd://host', 'etcd: URLs are not supported.'],
  ['host:6379', 'Did you mean redis://host:6379?'],
  ['/a/b', 'the URL has no scheme'],
  ['memory:?namespace=a%20b', 'Reworded.'],
])('reports the URL %s as a usage error', async (url, message) => {
  expect(await reworded(() => connectTo(url), url)).toMatchObject({
    exitCode: EXIT.usage,
    message: expect.stringContaining(message),
  })
})

it('distinguishes an invalid argument from a bug', async () => {
  await using holdfast = await connect('memory:')
  for (const fail of [
    () => holdfast.mutex(''),
    () => holdfast.mutex('a', { ttlMs: 2 ** 31 - 1, lockDelayMs: 1000 }),
    () => holdfast.semaphore('a', { capacity: 1 }).acquire({ permits: 2 }),
  ]) {
    expect(await reworded(fail)).toMatchObject({ exitCode: EXIT.usage })
  }
  const bug = new TypeError('Receiver must be an instance of class Lease')
  expect(toCliError(bug, 'memory:')).toBe(bug)
})
