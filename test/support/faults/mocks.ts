// Importing this module makes each `mockRejectedValueOnce`, `mockImplementationOnce` and the like
// arm a fault. Vitest has no setting that reports an unused one.
import { type Mock, vi } from 'vitest'
import { armFault } from './armed.ts'

/** Vitest implements the other `mock…Once` methods with this one. */
function armOnce(mock: Mock): Mock {
  const queue = mock.mockImplementationOnce.bind(mock)
  mock.mockImplementationOnce = (implementation) => {
    const fire = armFault(`a one-time implementation of the mock "${mock.getMockName()}"`)
    return queue(function (this: unknown, ...args) {
      fire()
      return implementation.apply(this, args)
    })
  }
  return mock
}

for (const name of ['fn', 'spyOn'] as const) {
  const create = vi[name]
  Object.assign(vi, {
    [name]: (...args: unknown[]) => armOnce(Reflect.apply(create, vi, args) as Mock),
  })
}
