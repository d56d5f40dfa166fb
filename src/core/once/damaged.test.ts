import { type Holdfast, ResultError } from 'holdfast'
import { expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'

async function store(holdfast: Holdfast, value: string): Promise<void> {
  const record = { kind: 'result', value, keepMs: 1e9, sequence: 1 } as const
  await holdfast.mutex('key').run((lease) => records(holdfast).write(lease.keepAlive.entry, record))
}

it.each([
  '{"value":secret}',
  'null',
  '"secret"',
  '[]',
  '{"payload":"secret"}',
  '{"fingerprint":1,"value":"secret"}',
  '{"problem":["secret"]}',
])('rejects the result %s without quoting it, until forgetResult', async (text) => {
  const { observer, clock } = new JobCluster()
  await store(observer, text)
  const work = vi.fn(() => 'again')
  const error = (await observer.once('key', work).catch((each: unknown) => each)) as ResultError
  expect(error).toBeInstanceOf(ResultError)
  expect(error).toMatchObject({
    recorded: true,
    message: expect.stringContaining('forgetResult()'),
  })
  expect(error.message).not.toContain('secret')
  expect(work).not.toHaveBeenCalled()
  expect(await observer.inspectResult('key')).toEqual({ expiresAt: null })

  await Promise.all([observer.forgetResult('key'), clock.advance(100)])
  expect(await observer.once('key', work)).toBe('again')
})

it.each([
  ['{}', undefined],
  ['{"expiresAt":1}', undefined],
  ['{"expiresAt":"x","value":null,"later":1}', null],
])('replays the result %s', async (text, value) => {
  const { observer } = new JobCluster()
  await store(observer, text)
  expect(await observer.once('key', () => 'again')).toBe(value)
})
