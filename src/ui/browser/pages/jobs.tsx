import type { VNode } from 'preact'
import type { Job } from '../../protocol/views.ts'
import { Pager, Search, Select } from '../components/controls.tsx'
import { durationOf, JobState, NoJobs, OUTCOMES } from '../components/jobs.tsx'
import { Empty, Screen } from '../components/layout.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useQuery, useView } from '../lib/api.ts'
import { count, duration, relativeTime, time, visible } from '../lib/format.ts'
import { linkTo } from '../lib/routes.ts'
import { describeSchedule } from '../lib/schedule.ts'

const FILTERS = {
  '': 'All jobs',
  problem: 'With a problem',
  failed: 'Failed',
  overdue: 'Overdue',
  running: 'Running',
  pending: 'With pending runs',
  paused: 'Paused',
}

const JOB_COLUMNS: readonly Column<Job>[] = [
  {
    title: 'Job',
    cell: (job) => (
      <>
        <a class="name" href={linkTo('jobs', job.name)}>
          {visible(job.name)}
        </a>
        <small class="line">{describeSchedule(job)}</small>
      </>
    ),
  },
  { title: 'State', cell: (job) => <JobState job={job} /> },
  { title: 'Last runs', cell: ({ runs }) => (runs.length > 0 ? <RunStrip runs={runs} /> : '–') },
  {
    title: 'Last start',
    isNumeric: true,
    cell: ({ runs: [run], checkedAt }) => (run ? relativeTime(run.startedAt, checkedAt) : '–'),
  },
  {
    title: 'Duration',
    isNumeric: true,
    cell: (job) => duration(job.runs[0] && durationOf(job.runs[0], job)),
  },
  { title: 'Next due', isNumeric: true, cell: nextDue },
]

/** A request starts even during a pause, and a retry goes before any tick. */
function nextDue({
  requestedAt,
  pendingRetries: [retry],
  nextTick,
  paused,
  checkedAt,
}: Job): string {
  if (requestedAt !== undefined) return `Requested ${relativeTime(requestedAt, checkedAt)}`
  if (retry) return `Retry ${paused ? 'when resumed' : relativeTime(retry.dueAt, checkedAt)}`
  return nextTick === null || paused ? '–' : relativeTime(nextTick, checkedAt)
}

export function Jobs(): VNode {
  const [query, setQuery] = useQuery()
  const data = useView('jobs', query)
  return (
    <Screen title="Jobs">
      {data && (
        <>
          <div class="toolbar">
            <Search label="Search by name" query={query} setQuery={setQuery} />
            <Select
              label="State"
              field="filter"
              options={FILTERS}
              query={query}
              setQuery={setQuery}
            />
          </div>
          <div class="card">
            {data.jobs.total === 0 ? (
              (query.search || query.filter) && !data.unavailable ? (
                <Empty title="No matching jobs" />
              ) : (
                <NoJobs unavailable={data.unavailable} />
              )
            ) : (
              <Table
                label="Jobs"
                rows={data.jobs.items}
                rowKey={({ name }) => name}
                columns={JOB_COLUMNS}
              />
            )}
          </div>
          <Pager page={data.jobs} setQuery={setQuery} />
        </>
      )}
    </Screen>
  )
}

function RunStrip({ runs }: Pick<Job, 'runs'>): VNode {
  const succeeded = runs.filter(({ outcome }) => outcome === 'succeeded').length
  return (
    <span
      class="runs"
      role="img"
      aria-label={`${succeeded} of ${count(runs.length, 'run')} succeeded`}
    >
      {runs.toReversed().map(({ outcome, startedAt }, index) => (
        <i key={index} class={OUTCOMES[outcome][0]} title={`${time(startedAt)}: ${outcome}`} />
      ))}
    </span>
  )
}
