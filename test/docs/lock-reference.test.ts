// @module-tag isolated
import { AsyncResource } from 'node:async_hooks'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { format } from 'node:util'
import { connect } from 'holdfast'
import { expect, it, onTestFinished, vi } from 'vitest'
import { temporaryFolder } from '../../scripts/servers/reaper.mjs'
import { blocksOn } from '../support/docs/blocks.mjs'
import { sectionAt } from '../support/docs/prose.ts'
import { LOCK_REFERENCE, withSetUp } from './lock-reference.ts'

/** The examples that show their output in comments. */
const examples = blocksOn(LOCK_REFERENCE).flatMap(({ name, place, language, code }) => {
  const output = [...code.matchAll(/console\.log\(.*\) \/\/ (.+)/g)].map(([, line]) => line)
  return language === 'ts' && output.length > 0 ? [{ title: name ?? place, code, output }] : []
})

it('has an example with its output for each daily method', () => {
  const ofLocks = ['lockRun', 'lockTryRun', 'lockAcquire', 'lockTryAcquire', 'lockAll']
  expect(examples.map(({ title }) => title)).toEqual(
    expect.arrayContaining([...ofLocks, 'leaseRelease', 'leaseRenew', 'inspectLock']),
  )
})

it.each(examples)('prints what the comments say in $title', async ({ code, output }) => {
  const folder = temporaryFolder('holdfast-example-')
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const file = join(folder, 'example.ts')
  writeFileSync(file, withSetUp(code))
  const log = vi.spyOn(console, 'log').mockImplementation(() => {})
  onTestFinished(() => log.mockRestore())
  await import(file)
  expect(log.mock.calls.map((values) => format(...values))).toEqual(output)
})

it("admits another request's queued task as reentrant, unless it is bound", async () => {
  await using holdfast = await connect('memory:')
  const mutex = holdfast.mutex('account')
  const task = async () => (await mutex.tryRun(() => {}, { reentrant: true })).ran
  const bound = AsyncResource.bind(task)
  // A task queue starts its next task in the context of the previous one.
  expect(await mutex.run(async () => [await task(), await bound()])).toEqual([true, false])
})

it('lets the hook of a lazy query reenter only if the callback awaits the query', async () => {
  await using holdfast = await connect('memory:')
  const mutex = holdfast.mutex('account')
  const hook = async () => (await mutex.tryRun(() => {}, { reentrant: true })).ran
  // oxlint-disable-next-line unicorn/no-thenable
  const query: PromiseLike<boolean> = { then: (resolve, reject) => hook().then(resolve, reject) }
  expect(await mutex.run(() => query)).toBe(false)
  expect(await mutex.run(async () => await query)).toBe(true)
})

it('refuses to replay exactly those keys that it lists as detected', async () => {
  await using holdfast = await connect('memory:')
  const section = sectionAt(`${LOCK_REFERENCE}#keys-without-an-id`)
  const [detected, missed] = section
    .split('Other mistakes')
    .map((text) => text.match(/payment[^`]+/g))
  expect([detected?.length, missed?.length]).toEqual([1, 3])
  const twice = async (key: string) => [
    await holdfast.once(key, () => 'first'),
    await holdfast.once(key, () => 'second'),
  ]
  for (const key of detected ?? []) await expect(twice(key)).rejects.toThrow(RangeError)
  for (const key of missed ?? []) expect(await twice(key)).toEqual(['first', 'first'])
})

it('stops a branch of a failed Promise.all at assertHeld, although its signal has not aborted', async () => {
  await using holdfast = await connect('memory:')
  const write = vi.fn()
  let resume = () => {}
  let branch = Promise.resolve()
  const run = holdfast.mutex('stock').run((lease) => {
    branch = new Promise<void>((resolve) => (resume = resolve)).then(() => {
      expect(lease.signal.aborted).toBe(false)
      lease.assertHeld()
      write()
    })
    return Promise.all([branch, Promise.reject(new Error('refused'))])
  })
  await expect(run).rejects.toThrow('refused')
  resume()
  await expect(branch).rejects.toMatchObject({ code: 'HOLDFAST_LEASE_LOST', reason: 'released' })
  expect(write).not.toHaveBeenCalled()
})
