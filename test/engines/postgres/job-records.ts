import type { Engine } from 'holdfast'
import { expect } from 'vitest'
import { traffic } from '../../../src/engines/postgres/executor.ts'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'

export async function storeJob(engine: Engine, name: string, value: string): Promise<void> {
  const entry = queueEntry(name)
  await acquire(engine, entry)
  const record = { kind: 'job', value, keepMs: 3_600_000, sequence: 1 } as const
  expect(await engine.records?.write(entry, record)).toBe(true)
  await engine.release(entry)
}

export async function readJob(engine: Engine, name: string): Promise<string | null | undefined> {
  return (await engine.records?.read('job', name))?.value
}

/** Text that means something to the wire format, to SQL or to a client. */
const AWKWARD = ['\u0001,', '\u0001;', '\u0001', ',', '\0', "'\\", '$1 ? :a', 'NULL', '\u{1F512}']

/** Checks that concurrent reads take one statement, and that each gets its own record or lock. */
export async function expectSharedReads(engine: Engine): Promise<void> {
  for (const text of AWKWARD) await storeJob(engine, text, text + text)
  const before = traffic.commands
  const names = ['absent', ...AWKWARD, 'missing', ...AWKWARD]
  expect(await Promise.all(names.map((name) => readJob(engine, name)))).toEqual(
    names.map((name) => (AWKWARD.includes(name) ? name + name : null)),
  )
  expect(traffic.commands - before).toBe(1)
  await expectSharedInspections(engine)
}

async function expectSharedInspections(engine: Engine): Promise<void> {
  const entries = AWKWARD.map((text) => queueEntry(text, { about: text }))
  for (const entry of entries) await acquire(engine, entry)
  const inspectAll = () => Promise.all(AWKWARD.map((name) => engine.inspect(name)))
  // The first also checks the schema.
  await inspectAll()
  const before = traffic.commands
  expect(await inspectAll()).toMatchObject(
    entries.map(({ name, identity, about }) => ({ name, holders: [{ identity, about }] })),
  )
  expect(traffic.commands - before).toBe(1)
  for (const entry of entries) await engine.release(entry)
}
