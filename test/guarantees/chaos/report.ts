import type { History, Operation } from './history.ts'
import { groupBy, intersects, isDisturbed, spanOf } from './queries.ts'
import type { Result } from './run.ts'
import type { Violation } from './violation.ts'

/** One line about a run. */
export function summary(result: Result): string {
  const { history, description, violations, excused, exempt, durationMs } = result
  const { plan, operations, leases, injections } = history
  const failed = injections.filter(({ error }) => error !== undefined).length
  return (
    `${plan.topology} seed ${plan.seed} (${description}): ${Math.round(durationMs / 1000)} s, ` +
    `${operations.length} operations, ${leases.length} leases, ${injections.length} faults ` +
    `(${failed} incomplete), ${disturbedShare([result])} of calls disturbed, ` +
    `${exempt.length} exempt, ${excused.length} excused, ${violations.length} violations`
  )
}

/** The share of the calls that a fault or stall could affect, and whose failure would be exempt. */
function disturbedShare(results: readonly Result[]): string {
  const all = results.flatMap(({ history }) =>
    history.operations
      .filter(({ endedAt }) => endedAt !== undefined)
      .map((operation) => isDisturbed(history, spanOf(operation), operation)),
  )
  return `${Math.round((100 * all.filter(Boolean).length) / Math.max(1, all.length))}%`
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

/** A Markdown table with one row per topology. */
export function table(results: readonly Result[]): string {
  const sum = (all: readonly Result[], count: (result: Result) => number): string =>
    Math.round(all.reduce((total, result) => total + count(result), 0)).toLocaleString('en')
  const rows = [...groupBy(results, ({ history }) => history.plan.topology)].map(([name, all]) => {
    const recoveries = all
      .flatMap(({ history }) => history.recoveries.slice(1))
      .map(({ from, to }) => Math.round((to - from) / 1000))
      .sort((a, b) => a - b)
    return [
      name,
      all.length,
      sum(all, ({ durationMs }) => durationMs / 60_000),
      sum(all, ({ history }) => history.injections.filter(({ error }) => !error).length),
      sum(all, ({ history }) => history.operations.length),
      sum(all, ({ history }) => history.leases.length),
      disturbedShare(all),
      sum(all, ({ exempt }) => exempt.length),
      sum(all, ({ excused }) => excused.length),
      sum(all, ({ violations }) => violations.length),
      `${recoveries[recoveries.length >> 1]} s, ${recoveries.at(-1)} s`,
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

/** A Markdown table of the exempt and excused violations. */
export function excuses(results: readonly Result[]): string {
  const all = results.flatMap(({ exempt, excused }) => [
    ...exempt.map((each) => ({ ...each, assumption: 'None: exempt after a fault or stall' })),
    ...excused,
  ])
  const rows = [...groupBy(all, ({ assumption }) => assumption)].map(([name, group]) => {
    const checks = [...groupBy(group, ({ check }) => check)]
    return [name, checks.map(([check, { length }]) => `${check} ${length}`).join(', ')]
  })
  return markdownTable(['Broken assumption', 'Violations'], rows)
}
