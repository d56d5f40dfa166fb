import { expect, it } from 'vitest'
import { EngineError } from '../../core/contract/errors.ts'
import { RequestLimiter } from './request-limiter.ts'

/** A call that is answered, or fails, when the test says so. */
class Call {
  static readonly sent: Call[] = []
  readonly name: string
  readonly answer: (error?: Error) => void
  readonly done: Promise<string>

  constructor(limiter: RequestLimiter, name: string) {
    this.name = name
    let answer: Call['answer'] = () => undefined
    const answered = new Promise<string>((resolve, reject) => {
      answer = (error) => (error === undefined ? resolve(name) : reject(error))
    })
    this.answer = answer
    this.done = limiter.send(
      () => {
        Call.sent.push(this)
        return answered
      },
      {
        isUrgent: name.startsWith('write'),
        unsentError: () => new Error(`${name} was not sent`),
      },
    )
  }
}

function calls(limiter: RequestLimiter, names: readonly string[]): readonly Call[] {
  Call.sent.length = 0
  return names.map((name) => new Call(limiter, name))
}

const many = (count: number): string[] => Array.from({ length: count }, (_, at) => `read ${at}`)

const failure = (outcome: 'none' | 'unknown'): EngineError =>
  new EngineError({ engine: 'x', operation: 'read', outcome, transient: true, problem: 'x' })

it('sends calls as others are answered, writes first', async () => {
  const all = calls(new RequestLimiter(), [...many(40), 'write'])
  expect(Call.sent).toHaveLength(32)
  for (let at = 0; at < all.length; at++) {
    Call.sent[at]?.answer()
    await Call.sent[at]?.done
  }
  const sent = Call.sent.map(({ name }) => name)
  expect(sent).toEqual([...many(32), 'write', ...many(40).slice(32)])
  expect(await Promise.all(all.map(({ done }) => done))).toHaveLength(41)
})

it('gives up those who wait once the server is silent, and goes on after that', async () => {
  const limiter = new RequestLimiter()
  const all = calls(limiter, many(40))
  const settled = Promise.allSettled(all.map(({ done }) => done))
  // What the server refused was answered: the next one is sent.
  Call.sent[0]?.answer(failure('none'))
  await expect(all[0]?.done).rejects.toThrow()
  expect(Call.sent).toHaveLength(33)
  Call.sent[1]?.answer(failure('unknown'))
  await expect(all[39]?.done).rejects.toThrow('read 39 was not sent')
  expect(Call.sent).toHaveLength(33)
  for (const call of Call.sent) call.answer()
  expect((await settled).filter(({ status }) => status === 'rejected')).toHaveLength(9)
  const [next] = calls(limiter, ['read'])
  next?.answer()
  expect(await next?.done).toBe('read')
})

it('keeps those who wait while other calls are answered', async () => {
  const all = calls(new RequestLimiter(), many(34))
  const settled = Promise.allSettled(all.map(({ done }) => done))
  Call.sent[0]?.answer()
  await all[0]?.done
  Call.sent[1]?.answer(failure('unknown'))
  await expect(all[1]?.done).rejects.toThrow()
  for (const call of Call.sent) call.answer()
  expect((await settled).filter(({ status }) => status === 'rejected')).toHaveLength(1)
})
