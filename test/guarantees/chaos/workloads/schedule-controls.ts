/** The operator of the `schedule` workload, and the checks of what it asked for. */
import type { Holdfast } from 'holdfast'
import type { History, Operation, Span } from '../history.ts'
import { isDisturbed, notesOf, operationsOf } from '../queries.ts'
import type { Violation } from '../violation.ts'
import type { Client } from '../worker/client.ts'

const ACTIONS = {
  run: (holdfast: Holdfast, name: string) => holdfast.runJob(name, { timeoutMs: 0 }),
  retry: (holdfast: Holdfast, name: string) =>
    holdfast.runJob(name, { retryFailed: true, timeoutMs: 0 }),
  pause: (holdfast: Holdfast, name: string) => holdfast.pauseJob(name),
  resume: (holdfast: Holdfast, name: string) => holdfast.resumeJob(name),
}

type Action = keyof typeof ACTIONS
type Run = Operation<{ tick: number; attempt: number; manual?: boolean }>

/** One call. It is not an operation, because it must not count as progress of the job. */
interface Control extends Span {
  readonly process: string
  readonly name: string
  readonly action: Action
  readonly status?: string
  readonly error?: string
}

/** A call that failed can take effect for as long as its lease lasts. */
const IN_DOUBT_MS = 20_000

/** Version 0.1.0 has no controls. */
export async function operate(client: Client, names: readonly string[]): Promise<void> {
  if (!('runJob' in client.holdfast)) return
  let calls = 0
  const send = async (name: string, action: Action): Promise<void> => {
    const call = calls++
    client.note('control', { call, name, action })
    const result = await ACTIONS[action](client.holdfast, name).then(
      ({ status }) => ({ status }),
      (error: { code?: string; message: string }) => ({ error: `${error.code} ${error.message}` }),
    )
    client.note('control-end', { call, ...result })
  }
  const step = async (): Promise<void> => {
    const name = client.random.pick(names)
    await send(name, client.random.pick(['run', 'run', 'retry', 'pause']))
    await client.sleep(client.random.between(0, 5000))
    // It also ends the pause of a process that was killed.
    await send(name, 'resume')
  }
  await client.repeat(step, { pauseMs: 8000 })
}

function controlsOf(history: History, id: string): Control[] {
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
function inForce(controls: Control[], action: Action, opposite: Action, span: Span) {
  const undoes = (call: Control, other: Control): boolean =>
    other.action === opposite && settledAt(other) >= call.from && other.from <= span.to
  return controls.findLast(
    (call) =>
      call.action === action &&
      ['changed', 'unchanged'].includes(call.status ?? '') &&
      call.to < span.from &&
      !controls.some((other) => undoes(call, other)),
  )
}

export function* checkControls(history: History, id: string): Iterable<Violation> {
  const all = controlsOf(history, id)
  const operations = operationsOf(history, id) as Run[]
  const skipped = notesOf<{ name: string; to: number; reason?: string }>(history, 'skipped', id)
  for (const lock of new Set([...all.map(({ name }) => name), ...operations.map((o) => o.lock)])) {
    const controls = all.filter(({ name }) => name === lock)
    const runs = operations.filter((run) => run.lock === lock)
    const paused = skipped.filter(({ data }) => data.name === lock && data.reason === 'paused')
    const ticks = paused.map(({ data }) => data.to)
    for (const found of checkCalls(history, controls, runs)) yield { ...found, lock }
    for (const found of checkRuns(history, controls, runs, ticks)) yield { ...found, lock }
  }
}

/** A call fails only with a cause, and its request starts before any later tick. */
function* checkCalls(history: History, controls: Control[], runs: Run[]): Iterable<Violation> {
  for (const { action, status, error, process, from, to } of controls) {
    if (error && !error.includes('HOLDFAST_CLOSED')) {
      // A fault of any process can block the lock that all controls share.
      const isExempt = isDisturbed(history, { from, to })
      const message = `${action} failed without a cause: ${error}`
      yield { check: 'failure', message, process, isExempt, from, to }
    }
    if (action !== 'run' || !['started', 'queued', 'pending'].includes(status ?? '')) continue
    const next = runs.find(({ input }) => !input.manual && input.tick - history.epochMs > to + 50)
    if (next === undefined) continue
    const span = { from, to: next.invokedAt }
    const isServed = runs.some(
      ({ input, invokedAt }) => input.manual && from <= invokedAt && invokedAt <= span.to,
    )
    if (isServed) continue
    const message = `a request did not start before ${next.id}`
    yield {
      check: 'omission',
      message,
      isExempt: isDisturbed(history, span, { lock: next.lock }),
      ...span,
    }
  }
}

/** Every manual run was requested, and ticks are skipped as paused exactly during a pause. */
function* checkRuns(
  { epochMs }: History,
  controls: Control[],
  runs: Run[],
  pausedTicks: number[],
): Iterable<Violation> {
  // The margin covers the slewing of the wall clock.
  const around = (tick: number): Span => ({ from: tick - epochMs - 50, to: tick - epochMs + 50 })
  let requested = 0
  for (const { id, input, invokedAt: to } of runs) {
    if (input.manual && input.attempt === 1) {
      const requests = controls.filter(({ action, from }) => action === 'run' && from < to)
      if (++requested <= requests.length) continue
      yield { check: 'repeat', message: `${id} was not requested`, from: 0, to }
    }
    const pause = inForce(controls, 'pause', 'resume', { from: around(input.tick).from, to })
    if (input.manual || pause === undefined) continue
    yield { check: 'control', message: `${id} ran during a pause`, from: pause.from, to }
  }
  for (const tick of pausedTicks) {
    const { to } = around(tick)
    const resume = inForce(controls, 'resume', 'pause', around(tick))
    if (!resume && controls.some(({ action, from }) => action === 'pause' && from <= to)) continue
    const message = `tick ${tick} is reported as paused, but the job was not`
    yield { check: 'control', message, from: resume?.from ?? 0, to }
  }
}
