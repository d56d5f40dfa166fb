import { expect, it, vi } from 'vitest'
import { type ScriptCall, UNCHECKED } from '../commands/script-calls.ts'
import { acquire } from '../scripts.generated.ts'
import { toUncontendedCall } from './uncontended-call.ts'

/** An acquire on a Cluster, which has the given `recovery` for the node of a redirect. */
function acquireOf(identity: string, redirected: string): ScriptCall {
  const argsWith = (recovery: string) => [identity, 1, 2, 3, 4, 'owner', 0, recovery]
  const keys = ['lock', 'fence', 'queue']
  return {
    script: acquire,
    keys,
    args: argsWith('old'),
    argsFor: vi.fn(() => argsWith(redirected)),
  }
}

it.each([
  ["has the new node's replication ID", 'new', 'new'],
  ['grants nothing if one acquire is paused there', 'new 60000 1', UNCHECKED],
])('a redirected batch %s', (_, second, sent) => {
  const calls = [acquireOf('a', 'new'), acquireOf('b', second)]
  const { args, argsFor } = toUncontendedCall(calls, undefined) as ScriptCall
  expect(args).toContain('old')
  expect(argsFor?.('node', false)).toEqual(args.map((arg) => (arg === 'old' ? sent : arg)))
  for (const call of calls) expect(call.argsFor).toHaveBeenCalledWith('node', false)
})
