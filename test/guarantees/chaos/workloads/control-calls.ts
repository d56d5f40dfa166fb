/** An operator's calls: how workloads record them, and what checks can conclude from them. */
import type { History, Span } from '../history.ts'
import { isDisturbed, notesOf } from '../queries.ts'
import type { Violation } from '../violation.ts'
import type { Client } from '../worker/client.ts'

/** One call. It is not an operation, because it must not count as progress of the job. */
export interface Control extends Span {
  readonly process: string
  readonly name: string
  readonly action: string
  readonly status?: string
  readonly error?: string
}

/** A call that failed can take effect for as long as its lease lasts. */
const IN_DOUBT_MS = 20_000

let calls = 0

/** Resolves to the call's status, or to `undefined` if it failed. */
export async function sendControl(
  client: Client,
  name: string,
  action: string,
  send: () => Promise<{ status: string }>,
): Promise<string | undefined> {
  const call = calls++
  client.note('control', { call, name, action })
  const result: Pick<Control, 'status' | 'error'> = await send().then(
    ({ status }) => ({ status }),
    (error: { code?: string; message: string }) => ({ error: `${error.code} ${error.message}` }),
  )
  client.note('control-end', { call, ...result })
  return result.status
}

export function isStored(status: string | undefined): boolean {
  return status === 'changed' || status === 'unchanged'
}

export function controlsOf(history: History, id: string): Control[] {
  const ends = notesOf<{ call: number }>(history, 'control-end', id)
  const starts = notesOf<Pick<Control, 'name' | 'action'> & { call: number }>(
    history,
    'control',
    id,
  )
  return starts.map(({ data, at, process }) => {
    const end = ends.find((each) => each.process === process && each.data.call === data.call)
    const { endedAt = at } = history.processes.find((each) => each.id === process) ?? {}
    return { ...data, ...end?.data, process, from: at, to: end?.at ?? endedAt }
  })
}

/** The latest time at which the call can have taken effect. */
const settledAt = ({ to, status }: Control): number => (status ? to : to + IN_DOUBT_MS)

/** A successful call of `action` before `span`, which no call of `opposite` can have undone. */
export function inForce(
  controls: readonly Control[],
  action: string,
  opposite: string,
  span: Span,
): Control | undefined {
  const undoes = (call: Control, other: Control): boolean =>
    other.action === opposite && settledAt(other) >= call.from && other.from <= span.to
  return controls.findLast(
    (call) =>
      call.action === action &&
      isStored(call.status) &&
      call.to < span.from &&
      !controls.some((other) => undoes(call, other)),
  )
}

/** A call fails only with a cause. */
export function* checkFailures(
  history: History,
  controls: readonly Control[],
): Iterable<Violation> {
  for (const { action, error, process, from, to } of controls) {
    if (!error || error.includes('HOLDFAST_CLOSED')) continue
    // A fault of any process can block the lock that all controls share.
    const isExempt = isDisturbed(history, { from, to })
    const message = `${action} failed without a cause: ${error}`
    yield { check: 'failure', message, process, isExempt, from, to }
  }
}
