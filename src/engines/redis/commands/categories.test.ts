import { expect, it } from 'vitest'
import { isPermanent, mayClear } from '../../../core/contract/failures.ts'
import { asNotSent, serverFailure } from '../clients/protocol/failure.ts'
import { engineError } from './errors.ts'

it.each([
  ['ERR something new', true, false],
  ['ERR something new script: 1a2b, on @user_script:7.', true, false],
  ["OOM command not allowed when used memory > 'maxmemory'.", false, false],
  ['WRONGPASS invalid username-password pair', false, true],
  ["NOPERM this user has no permissions to run the 'evalsha' command", false, true],
])('concludes only what "%s" proves', (text, clears, ends) => {
  const error = engineError('acquire', serverFailure(text))
  expect([mayClear(error), isPermanent(error)]).toEqual([clears, ends])
  expect(error.message).toContain(text)
})

it.each([
  ['ERR something new', false],
  ['no upstream host', false],
  ['WRONGPASS invalid username-password pair', true],
  ["ERR wrong number of arguments for 'auth' command", true],
  ['ERR DB index is out of range', true],
  ['ERR SELECT is not allowed in cluster mode', true],
])('concludes only what "%s" proves in reply to a step of connecting', (text, ends) => {
  const error = engineError('connect', asNotSent(serverFailure(text)))
  expect(isPermanent(error)).toBe(ends)
  expect(error).toMatchObject({ outcome: 'none', transient: false })
})
