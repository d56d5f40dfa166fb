import type { Reply } from '../clients/base/transport.ts'
import { serverFailure } from '../clients/protocol/failure.ts'
import { withAclHint } from '../commands/acl-errors.ts'
import { wrongShapeFailure } from '../commands/expected-replies.ts'
import { asText } from '../commands/replies.ts'
import type { ScriptResult } from '../commands/requests.ts'
import type { ScriptCall } from '../commands/script-calls.ts'
import { batch } from '../scripts.generated.ts'

const FIRST_TEMPLATE = '0'.charCodeAt(0)

/** Combines up to 80 acquires and releases, which share the clock mark `mark`, for batch.lua. */
export function toBatchCall(calls: readonly ScriptCall[], mark: string | undefined): ScriptCall {
  const keys: string[] = []
  for (const call of calls) {
    const count = keyCountOf(call)
    for (let index = 0; index < count; index++) keys.push(call.keys[index] as string)
  }
  if (mark !== undefined) keys.push(mark)
  const args = batchArguments(calls)
  if (calls[0]?.argsFor === undefined) return { script: batch, keys, args }
  const argsFor = (server: string, asking: boolean) =>
    batchArguments(
      calls.map((call) => ({ ...call, args: call.argsFor?.(server, asking) ?? call.args })),
    )
  return { script: batch, keys, args, argsFor }
}

/** The result of each call. A scalar reply is wrapped in an array, as for a single script. */
export function splitBatchResult({ reply, server }: ScriptResult): ScriptResult[] {
  return reply.map((own) => ({
    reply: Array.isArray(own) ? (own as readonly Reply[]) : [own],
    server,
  }))
}

/** The failure that a call would have had on its own, if its part of the reply is not a result. */
export function failureIn(reply: readonly Reply[], { script }: ScriptCall, rules: string): unknown {
  if (reply[0] !== 'error') return wrongShapeFailure(script.name, reply)
  // The server also mentions the script if it was interrupted, which makes the outcome unknown.
  const origin = reply[2] === 1 ? ` script: ${script.name}.lua` : ''
  return withAclHint(serverFailure(asText(reply[1]) + origin), batch, rules)
}

/** Without the clock mark, which every script names last. */
function keyCountOf({ script }: ScriptCall): number {
  return script.keys.length - 1
}

function batchArguments(calls: readonly ScriptCall[]): (string | number)[] {
  const templates: ScriptCall[] = []
  const args: (string | number)[] = ['']
  let plan = ''
  for (const call of calls) {
    let index = templates.length - 1
    while (index >= 0 && !differOnlyInIdentity(templates[index] as ScriptCall, call)) index--
    if (index < 0) index = templates.push(call) - 1
    plan += String.fromCharCode(FIRST_TEMPLATE + index)
    args.push(call.args[0] as string)
  }
  args[0] = plan
  for (const call of templates) {
    args.push(call.script.name, keyCountOf(call), call.args.length, ...call.args.slice(1))
  }
  return args
}

export function differOnlyInIdentity(one: ScriptCall, other: ScriptCall): boolean {
  if (one.script !== other.script || one.args.length !== other.args.length) return false
  for (let index = one.args.length - 1; index > 0; index--) {
    if (one.args[index] !== other.args[index]) return false
  }
  return true
}
