import { expect, it } from 'vitest'
import { isPermanent, mayClear } from '../../../core/contract/failures.ts'
import { serverFailure } from '../clients/protocol/failure.ts'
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
