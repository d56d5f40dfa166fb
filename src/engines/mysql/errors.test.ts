import { expect, it } from 'vitest'
import { explain } from './errors.ts'

it.each([1820, 1862, 3118, 4151])('retries error %i, which ALTER USER can end', (errno) => {
  const error = Object.assign(new Error("Access denied for user 'me'. Reason."), { errno })
  expect(explain(error)).toMatchObject({
    transient: true,
    problem: expect.stringMatching(/Reason\. .*ALTER USER/),
  })
})
