import { type Line, linesOf } from './ledger.ts'
import type { History } from './night.ts'
import type { SiteName } from './sites.ts'

/** A slow claim can shorten a stored run, and a stall after its function can lengthen it. */
const DURATION_SLACK_MS = { shorter: 5000, longer: 20_000 }

interface Attempt {
  readonly tick: number
  readonly pid: number
  readonly from: number
  readonly to: number
  readonly hasReturned: boolean
}

/** The calls of the job's function, oldest first. */
function attemptsIn(lines: readonly Line[]): Attempt[] {
  return linesOf(lines, 'job started').map(({ run, tick, pid, at }) => {
    const end = linesOf(lines, 'job ended').find((line) => line.run === run)
    const death = linesOf(lines, 'killed', 'exited').find(({ replica }) => replica === pid)
    const to = (end ?? death)?.at ?? Number.POSITIVE_INFINITY
    return { tick, pid, from: at, to, hasReturned: end !== undefined }
  })
}

function* checkJob({ lines, tick, runs, runsDuring }: History, site: SiteName): Generator<string> {
  const attempts = attemptsIn(lines)
  for (const [index, { from }] of attempts.entries()) {
    if (attempts.slice(0, index).some(({ to }) => to > from)) {
      yield `overlap: run ${index + 1} of the job started beside an earlier one`
    }
  }
  const [first] = attempts
  if (first?.tick !== tick) return yield 'tick: the first run was not of the nightly tick'
  const returns = attempts.filter((each) => each.tick === tick && each.hasReturned).length
  const successes = runs.filter((run) => run.tick === tick && run.outcome === 'succeeded').length
  if (successes > Math.min(1, returns)) {
    yield `tick: it succeeded ${successes} times, and its function returned ${returns} times`
  }
  if (!first.hasReturned) return

  const isFirst = (run: History['runs'][number]): boolean => run.tick === tick && run.attempt === 1
  const [during, after] = [runsDuring.find(isFirst), runs.find(isFirst)]
  if (during?.outcome !== 'running' || during.durationMs !== undefined) {
    yield `history: a run that was in progress was listed as ${during?.outcome}`
  }
  // Every other site has an outage of its engine that is longer than the TTL.
  const outcome = site === 'application' ? 'succeeded' : 'interrupted'
  if (after?.outcome !== outcome) yield `history: the first run ended as ${after?.outcome}`
  const realMs = first.to - first.from
  const excessMs = (after?.durationMs ?? 0) - realMs
  if (excessMs < -DURATION_SLACK_MS.shorter || excessMs > DURATION_SLACK_MS.longer) {
    yield `history: a run of ${realMs} ms was listed with ${after?.durationMs} ms`
  }
}

/** `once` may repeat its work until a caller has been told of a success. That result is final. */
function* checkPayments({ lines, losesResults }: History): Generator<string> {
  const outages = linesOf(lines, 'repaired')
  const successes = linesOf(lines, 'paid', 'audited')
  for (const [order, payments] of Map.groupBy(successes, (line) => line.order)) {
    const charges = linesOf(lines, 'charged').filter((line) => line.order === order)
    if (payments.some(({ receipt }) => !charges.some((line) => line.receipt === receipt))) {
      yield `once: order ${order} got a receipt that none of its charges returned`
    }
    const final = payments.find(({ at }) => !losesResults || at > outages.at(-1)!.at)
    if (final === undefined) continue
    if (payments.some(({ at, receipt }) => at >= final.at && receipt !== final.receipt)) {
      yield `once: order ${order} got two receipts`
    }
    if (linesOf(lines, 'charging').some((line) => line.order === order && line.at > final.at)) {
      yield `once: order ${order} was charged again after a success`
    }
  }
}

/** The violations of a night. */
export function checkNight(history: History, site: SiteName): string[] {
  const { lines, missing } = history
  const hasDatabase = site === 'application' || site === 'postgres'
  const isLeaderSpared = hasDatabase && linesOf(lines, 'leader threw').length === 0
  return [
    ...linesOf(lines, 'exited').map(({ replica }) => `exit: replica ${replica} exited`),
    ...missing.map((what) => `missing: ${what}`),
    ...(isLeaderSpared ? ["missing: an error of the leader's function"] : []),
    ...checkJob(history, site),
    ...checkPayments(history),
  ]
}

/** What happened, apart from the routine work, and what the replicas logged. */
export function timeline({ lines, runs, output }: History): string {
  const origin = lines[0]?.at ?? 0
  const events = linesOf(
    lines,
    'job started',
    'job ended',
    'outage',
    'repaired',
    'killed',
    'exited',
  )
  const count = (type: Line['type']): string => `${linesOf(lines, type).length} ${type}`
  return [
    ...events.map(
      ({ at, type, pid }) => `${((at - origin) / 1000).toFixed(1)} s: ${type} (${pid})`,
    ),
    ...runs.map((run) => `stored: attempt ${run.attempt} ${run.outcome}, ${run.durationMs} ms`),
    (['leader threw', 'charged', 'paid', 'refused'] as const).map(count).join(', '),
    ...output,
  ].join('\n')
}
