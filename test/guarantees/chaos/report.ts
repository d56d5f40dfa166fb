import type { History, Operation } from './history.ts'
import { countHandovers, groupBy, intersects } from './queries.ts'
import type { Result } from './run.ts'
import { type Tally, tally } from './tally.ts'
import type { Violation } from './violation.ts'

/** One line about a run. */
export function summary(result: Result): string {
  const { history, description, violations, excused, exempt, durationMs } = result
  const { plan, operations, leases, injections } = history
  const failed = injections.filter(({ error }) => error !== undefined).length
  return (
    `${plan.topology} seed ${plan.seed} (${description}): ${Math.round(durationMs / 1000)} s, ` +
    `${operations.length} operations, ${leases.length} leases ` +
    `(${countHandovers(history)} handed over by default), ${injections.length} faults ` +
    `(${failed} incomplete), ${disturbedShare([tally(result)])} of calls disturbed, ` +
    `${exempt.length} exempt, ${excused.length} excused, ${violations.length} violations`
  )
}

function sum<T>(values: readonly T[], count: (value: T) => number): number {
  return values.reduce((total, value) => total + count(value), 0)
}

const format = (value: number): string => Math.round(value).toLocaleString('en')

function disturbedShare(runs: readonly Tally[]): string {
  const calls = sum(runs, ({ ended }) => ended)
  return `${format((100 * sum(runs, ({ disturbed }) => disturbed)) / Math.max(1, calls))}%`
}

/** The first violation of each check and workload, with a timeline. Empty if there are none. */
export function explain({ history, violations, folder }: Result): string {
  if (violations.length === 0) return ''
  const { topology, seed, options, faults } = history.plan
  const groups = groupBy(violations, ({ check, lock }) => `${check} ${lock?.split(':')[0]}`)
  return [
    `Repeat with: npm run chaos -- --topology ${topology} --seed ${seed}`,
    `Options: ${JSON.stringify(options)}. Faults: ${faults.join(', ')}. Logs: ${folder}`,
    ...[...groups.values()].slice(0, 6).flatMap((group) => {
      const first = group[0]!
      const more = group.length > 1 ? ` (and ${group.length - 1} more)` : ''
      const workload = history.plan.workloads.find(({ id }) => first.lock?.startsWith(id))
      const heading = `${first.check}: ${first.lock ?? ''} ${first.message}${more}`
      return ['', heading, JSON.stringify(workload?.options ?? {}), ...timeline(history, first)]
    }),
  ].join('\n')
}

/** Times are seconds relative to the violation. */
function timeline(history: History, violation: Violation): string[] {
  const window = { from: Math.max(violation.from, violation.to - 60_000) - 8000, to: violation.to }
  const time = (at: number | undefined): string =>
    at === undefined ? 'never' : ((at - violation.to) / 1000).toFixed(3)
  const faults = history.injections
    .filter((each) => intersects(each, window))
    .slice(-14)
    .map(({ fault, from, to, process = '', error = '' }) => ({
      at: from,
      text: `FAULT ${fault} ${process} until ${time(to)} ${error}`,
    }))
  const involved = operationsAround(history, violation)
  const processes = history.processes
    .filter(({ id }) => id === violation.process || involved.some((each) => each.process === id))
    .map(({ id, deployment, startedAt, stoppingAt, endedAt, end }) => ({
      at: startedAt,
      text:
        `${id} started (${deployment.version}, ${deployment.client}, revision ` +
        `${deployment.revision}), SIGTERM ${time(stoppingAt)}, ${end} ${time(endedAt)}`,
    }))
  const operations = involved.map((operation) => {
    const { id, call, input = '', invokedAt, endedAt, error, refusal, output } = operation
    const leases = history.leases
      .filter((lease) => lease.operation === operation && lease.lock === violation.lock)
      .map(({ fence, from, to, loss }) => {
        const lost = loss ? `, lost (${loss.reason})` : ''
        return `token ${fence} valid ${time(from)} to ${time(to)}${lost}; `
      })
    const outcome = error?.message.slice(0, 200) ?? refusal ?? JSON.stringify(output ?? 'ok')
    const end = endedAt === undefined ? 'no end' : `${outcome} at ${time(endedAt)}`
    return {
      at: invokedAt,
      text: `${id} ${call} ${JSON.stringify(input)}: ${leases.join('')}${end}`,
    }
  })
  return [...faults, ...processes, ...operations]
    .sort((a, b) => a.at - b.at)
    .map(({ at, text }) => `${time(at).padStart(9)}  ${text.trim()}`)
}

/** The operations on the lock that are closest to the two ends of the violation. */
function operationsAround({ operations, leases }: History, violation: Violation): Operation[] {
  const granted = leases.flatMap((each) => (each.lock === violation.lock ? each.operation : []))
  const all = [
    ...new Set([...operations.filter(({ lock }) => lock === violation.lock), ...granted]),
  ]
  const nearest = (distance: (operation: Operation) => number, from = all): Operation[] =>
    from.toSorted((a, b) => Math.abs(distance(a)) - Math.abs(distance(b))).slice(0, 3)
  return [
    ...new Set([
      ...nearest(({ invokedAt }) => invokedAt - violation.from),
      ...nearest(({ invokedAt }) => invokedAt - violation.to, granted),
      ...nearest(({ invokedAt, endedAt = invokedAt }) => endedAt - violation.to),
    ]),
  ]
}

/** A Markdown table with one row per topology, and their total. */
export function table(runs: readonly Tally[]): string {
  const byTopology = [...groupBy(runs, ({ topology }) => topology)]
  const groups = [...byTopology.sort(([a], [b]) => a.localeCompare(b)), ['Total', runs] as const]
  const rows = groups.map(([name, all]) => {
    const total = (count: (run: Tally) => number): string => format(sum(all, count))
    const waits = all
      .flatMap(({ recoveriesMs }) => recoveriesMs.map((ms) => Math.round(ms / 1000)))
      .sort((a, b) => a - b)
    return [
      name,
      all.length,
      total(({ durationMs }) => durationMs / 60_000),
      total(({ faults }) => faults),
      total(({ operations }) => operations),
      total(({ leases }) => leases),
      disturbedShare(all),
      total(({ exempt }) => exempt),
      total(({ excused }) => sum(excused, ({ count }) => count)),
      total(({ violations }) => violations),
      waits.length > 0 ? `${waits[waits.length >> 1]} s, ${waits.at(-1)} s` : '',
    ]
  })
  const counts = ['Runs', 'Minutes', 'Faults', 'Operations', 'Leases', 'Disturbed']
  const head = [
    'Topology',
    ...counts,
    'Exempt',
    'Excused',
    'Violations',
    'Progress after (median, max)',
  ]
  return markdownTable(head, rows)
}

export function markdownTable(head: string[], rows: (string | number)[][]): string {
  return [head, head.map(() => '---'), ...rows].map((row) => `| ${row.join(' | ')} |`).join('\n')
}

/** A Markdown table of the excused violations by assumption, with the most frequent first. */
export function excuses(runs: readonly Tally[]): string {
  const all = runs.flatMap((run) => run.excused.map((each) => ({ ...each, run })))
  const total = (group: typeof all): number => sum(group, ({ count }) => count)
  const ranked = (from: typeof all, key: 'assumption' | 'check'): [string, typeof all][] =>
    [...groupBy(from, (each) => each[key])].sort(([, a], [, b]) => total(b) - total(a))
  const rows = ranked(all, 'assumption').map(([assumption, group]) => [
    assumption,
    new Set(group.map(({ run }) => run)).size,
    ranked(group, 'check')
      .map(([check, same]) => `${check} ${format(total(same))}`)
      .join(', '),
  ])
  return markdownTable(['Broken assumption', 'Runs', 'Excused violations, by check'], rows)
}
