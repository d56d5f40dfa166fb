import type { JobReport, JobRun, JobTiming } from '../../index.ts'
import { type Column, formatTable, type TableOptions } from '../terminal/table.ts'
import { duration, visible } from '../terminal/text.ts'

const RUN_COLUMNS: readonly Column[] = [
  { title: 'TICK' },
  { title: 'HOST', minWidth: 8, dropPriority: 1 },
  { title: 'DURATION', alignRight: true, dropPriority: 1 },
]

/** One row per job, with its latest run. */
export function formatJobTable(jobs: readonly JobReport[], options: TableOptions): string[] {
  const columns = [
    { title: 'JOB', minWidth: 8, preferredWidth: 24 },
    { title: 'STATUS' },
    ...RUN_COLUMNS,
    { title: 'NEXT', dropPriority: 3 },
    { title: 'SCHEDULE', dropPriority: 4 },
    { title: 'ERROR', minWidth: 12, dropPriority: 2 },
  ]
  const rows = jobs.map((job) => {
    const [run] = job.runs
    const cells = run === undefined ? ['', '', ''] : runCells(run, job)
    const timing = formatTiming(job.schedule)
    return [job.name, formatStatus(job), ...cells, formatNext(job), timing, run?.error ?? '']
  })
  return formatTable(
    columns,
    rows.map((row) => row.map(visible)),
    options,
  )
}

/** A heading for each job, followed by its runs and skipped ticks, newest first. */
export function formatJobHistory(jobs: readonly JobReport[], options: TableOptions): string[] {
  const columns = [
    ...RUN_COLUMNS,
    { title: 'ATTEMPT', alignRight: true, dropPriority: 2 },
    { title: 'OUTCOME', minWidth: 11, preferredWidth: 30 },
  ]
  const sections = jobs.flatMap((job) => {
    const runs = job.runs.map((run) => {
      const outcome = run.error === undefined ? run.outcome : `${run.outcome}: ${run.error}`
      return { tick: run.tick, cells: [...runCells(run, job), String(run.attempt), outcome] }
    })
    const skipped = job.skipped.map(({ from, to, reason }) => {
      const range = from === to ? 'skipped' : `skipped through ${formatTime(to)}`
      const outcome = reason === undefined ? range : `${range}: ${reason}`
      return { tick: from, cells: [formatTime(from), '', '', '', outcome] }
    })
    const entries = [...runs, ...skipped].sort((a, b) => b.tick - a.tick)
    const rows = entries.map(({ cells }) => cells.map(visible))
    const heading = visible(`${job.name} (${formatTiming(job.schedule)}): ${formatStatus(job)}`)
    return ['', heading, ...(rows.length === 0 ? [] : formatTable(columns, rows, options))]
  })
  return sections.slice(1)
}

function runCells(run: JobRun, { checkedAt }: JobReport): string[] {
  const ms = run.outcome === 'running' ? Math.max(0, checkedAt - run.startedAt) : run.durationMs
  const elapsed = ms === undefined ? '' : ms === 0 ? '0 ms' : duration(ms)
  return [formatTime(run.tick), run.host, elapsed]
}

function formatStatus({ runs: [run], failed, overdue }: JobReport): string {
  const outcome = run?.outcome ?? 'not run yet'
  const status = failed && outcome === 'running' ? 'failed, running again' : outcome
  if (!overdue) return status
  return outcome === 'succeeded' ? 'overdue' : `${status}, overdue`
}

function formatNext({ nextTick, checkedAt }: JobReport): string {
  if (nextTick === null) return 'never'
  const distance = duration(Math.abs(nextTick - checkedAt))
  return nextTick > checkedAt ? `in ${distance}` : `${distance} ago`
}

function formatTiming(timing: JobTiming): string {
  if ('cron' in timing) return `${timing.cron} ${timing.timezone}`
  if ('everyMs' in timing) return `every ${duration(timing.everyMs)}`
  return `once per ${duration(timing.oncePerMs)}`
}

function formatTime(time: number): string {
  return new Date(time).toISOString().replace(/\.\d+/, '')
}
