import type { Engine } from '../../../src/core/contract/engine.ts'
import { type Fault, type FaultOptions, faultyEngine } from '../../../src/testing/faulty-engine.ts'
import { armFault } from './armed.ts'

const KINDS = ['refuse', 'loseRequest', 'loseReply', 'late', 'duplicate', 'unknown'] as const

/** A `faultyEngine` whose failures with the probability 1 must each happen at least once. */
export function checkedFaultyEngine(engine: Engine, options: FaultOptions): Engine {
  return faultyEngine(engine, { ...options, plan: options.plan.map(armRule) })
}

/** `faultyEngine` reads a probability only to decide a call, so reading a 1 means a failure. */
function armRule(rule: Fault): Fault {
  const armed: Fault = Object.create(rule)
  for (const kind of KINDS.filter((one) => rule[one] === 1)) {
    const fire = armFault(`the rule ${JSON.stringify(rule)}`)
    Object.defineProperty(armed, kind, {
      get() {
        fire()
        return rule[kind]
      },
    })
  }
  return armed
}
