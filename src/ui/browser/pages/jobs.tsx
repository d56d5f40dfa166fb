import type { VNode } from 'preact'
import type { JobRow } from '../../protocol/views.ts'
import { Groups, Pager, Search, Select } from '../components/controls.tsx'
import { FamilyCard } from '../components/families.tsx'
import { durationOf, JobState, NoJobs, styleOf } from '../components/jobs.tsx'
import { Empty, Screen } from '../components/layout.tsx'
import { NameLink } from '../components/locks.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useQuery, useView } from '../lib/api.ts'
import { count, duration, oneLine, relativeTime } from '../lib/format.ts'
import { describeSchedule } from '../lib/schedule.ts'

const FILTERS = {
  '': 'All jobs',
  problem: 'With a problem',
  failed: 'Failed',
  overdue: 'Overdue',
  running: 'Running',
  pending: 'With pending runs',
  paused: 'Paused',
  off: 'Off',
}

const JOB_COLUMNS: readonly Column<JobRow>[] = [
  {
    title: 'Job',
    sort: 'name',
    cell: (job) => (
      <>
        <NameLink list="jobs" name={job.name} />
        <small class="line">{describeSchedule(job)}</small>
      </>
    ),
  },
  { title: 'State', sort: 'state', cell: (job) => <JobState job={job} /> },
  { title: 'Last runs', cell: (job) => (job.lastRun ? <RunStrip outcomes={job.outcomes} /> : '–') },
  {
    title: 'Last start',
    sort: 'started',
    isNumeric: true,
    cell: ({ lastRun: run, checkedAt }) => (run ? relativeTime(run.startedAt, checkedAt) : '–'),
  },
  {
    title: 'Last success',
    sort: 'success',
    isNumeric: true,
    cell: ({ lastSuccessAt: at, checkedAt }) => (at ? relativeTime(at, checkedAt) : '–'),
  },
  {
    title: 'Duration',
    sort: 'duration',
    isNumeric: true,
    cell: (job) => duration(job.lastRun && durationOf(job.lastRun, job)),
  },
  { title: 'Next due', sort: 'due', isNumeric: true, cell: nextDue },
]

/** A request starts even during a pause, and `retryAt` is set only if a retry goes before the tick. */
function nextDue({ requestedAt, retryAt, nextTick, paused, checkedAt }: JobRow): string {
  if (requestedAt !== undefined) return `Requested ${relativeTime(requestedAt, checkedAt)}`
  if (retryAt) return `Retry ${paused ? 'when resumed' : relativeTime(retryAt, checkedAt)}`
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
          {data.groups.total > 0 && (
            <Groups label="Families" {...data} query={query} setQuery={setQuery} />
          )}
          {data.family && <FamilyCard family={data.family} />}
          <div class="card">
            {data.jobs.total === 0 ? (
              (query.search || query.filter || query.group) && !data.unavailable ? (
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
                below={({ error }) => !!error && <small class="error">{oneLine(error)}</small>}
                sort={query.sort ?? 'state'}
                onSort={(sort) => setQuery({ sort })}
              />
            )}
          </div>
          <Pager page={data.jobs} setQuery={setQuery} />
        </>
      )}
    </Screen>
  )
}

function RunStrip({ outcomes }: Pick<JobRow, 'outcomes'>): VNode {
  const succeeded = outcomes.filter((outcome) => outcome === 'succeeded').length
  return (
    <span
      class="runs"
      role="img"
      aria-label={`${succeeded} of ${count(outcomes.length, 'run')} succeeded`}
    >
      {outcomes.toReversed().map((outcome, index) => (
        <i key={index} class={styleOf(outcome)[0]} title={outcome} />
      ))}
    </span>
  )
}
