import { strict as assert } from 'node:assert'
import * as fc from 'fast-check'
import type { RecordWrite } from '../../../src/core/contract/engine.ts'
import { inspect } from './calls.ts'
import type { Actor, Reference } from './reference.ts'
import type { System } from './system.ts'

type Command = fc.AsyncCommand<Reference, System>

/** Writes by holders, waiters and former holders, with sequence numbers in any order. */
export function recordWrites(retentions: fc.Arbitrary<number>): fc.Arbitrary<Command> {
  const write = fc.record({
    kind: fc.constantFrom('result', 'job'),
    value: fc.nat().map(String),
    keepMs: retentions,
    sequence: fc.integer({ min: 1, max: 3 }),
  })
  return fc.array(write, { minLength: 1, maxLength: 2 }).map((records) => ({
    check: () => true,
    toString: () => `every actor writes ${JSON.stringify(records)}`,
    async run(reference, system) {
      // A write may or may not grant the next waiter after an expiry, so apply expiry first.
      for (const lock of new Set(reference.actors.map((actor) => actor.lock))) {
        await inspect(reference, system, lock)
      }
      for (const actor of reference.actors) {
        for (const record of records) await compareWrite(reference, system, actor, record)
      }
    },
  }))
}

async function compareWrite(
  reference: Reference,
  system: System,
  actor: Actor,
  record: RecordWrite,
): Promise<void> {
  const { records } = system.engineOf(actor)
  if (records === undefined) return
  const own = { ...record, value: `[${actor.number},${record.value}]` }
  const written = await records.write(system.entryOf(actor), own)
  const { value } = await records.read(record.kind, system.nameOf(actor.lock))
  if (!system.inconclusive) assert.deepEqual({ written, value }, reference.writeRecord(actor, own))
}
