import type { VNode } from 'preact'
import type { Job, Run } from '../../protocol/views.ts'
import { Pager, Search } from '../components/controls.tsx'
import { Badge, Card, Empty, Screen, type Tone } from '../components/layout.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useQuery, useView } from '../lib/api.ts'
import {
  count,
  duration,
  oneLine,
  relativeTime,
  scheduleName,
  time,
  visible,
} from '../lib/format.ts'
import { linkTo } from '../lib/routes.ts'

const OUTCOMES: Readonly<Record<Run['outcome'], readonly [Tone, string]>> = {
  running: ['info', 'Running'],
  succeeded: ['success', 'Succeeded'],
  failed: ['danger', 'Failed'],
  interrupted: ['warning', 'Interrupted'],
}

const JOB_COLUMNS: readonly Column<Job>[] = [
  {
    title: 'Job',
    cell: (job) => (
      <>
        <a class="name" href={linkTo('jobs', job.name)}>
          {visible(job.name)}
        </a>
        <small class="line">{scheduleName(job)}</small>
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
  { title: 'Duration', isNumeric: true, cell: ({ runs }) => duration(runs[0]?.durationMs) },
  {
    title: 'Next due',
    isNumeric: true,
    cell: ({ nextTick, checkedAt }) =>
      nextTick === null ? '–' : relativeTime(nextTick, checkedAt),
  },
]

export function Jobs(): VNode {
  const [query, setQuery] = useQuery()
  const data = useView('jobs', query)
  return (
    <Screen title="Jobs">
      {data && (
        <>
          <Search label="Search by name" query={query} setQuery={setQuery} />
          <div class="card">
            {data.jobs.total === 0 ? (
              <NoJobs unavailable={data.unavailable} />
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

const RUN_COLUMNS: readonly Column<Run>[] = [
  {
    title: 'Outcome',
    cell: ({ outcome, error }) => (
      <>
        <Outcome outcome={outcome} /> {error && oneLine(error)}
      </>
    ),
  },
  { title: 'Process', cell: ({ process }) => <code>{visible(process)}</code> },
  { title: 'Scheduled', isNumeric: true, cell: ({ tick }) => time(tick) },
  { title: 'Started', isNumeric: true, cell: ({ startedAt }) => time(startedAt) },
  { title: 'Attempt', isNumeric: true, cell: ({ attempt }) => attempt },
  { title: 'Duration', isNumeric: true, cell: ({ durationMs }) => duration(durationMs) },
]

const SKIPPED_COLUMNS: readonly Column<Job['skipped'][number]>[] = [
  { title: 'From', cell: ({ from }) => time(from) },
  { title: 'To', cell: ({ to }) => time(to) },
  { title: 'Reason', cell: ({ reason }) => visible(reason ?? '–') },
]

export function JobRuns({ name }: { name: string }): VNode {
  const data = useView('jobs', { name })
  const job = data?.jobs.items[0]
  return (
    <Screen
      title={name}
      subtitle={
        job && (
          <>
            <JobState job={job} /> {scheduleName(job)}
          </>
        )
      }
    >
      {data && (
        <>
          <Card title="Last runs" aside={<a href={linkTo('locks', name)}>Show its lock</a>}>
            {job === undefined && <NoJobs unavailable={data.unavailable} />}
            {job?.runs.length === 0 && <Empty title="This job has not run yet" />}
            {job && job.runs.length > 0 && (
              <Table label="Last runs" rows={job.runs} columns={RUN_COLUMNS} />
            )}
          </Card>
          {job && job.skipped.length > 0 && (
            <Card title="Skipped ticks">
              <Table label="Skipped ticks" rows={job.skipped} columns={SKIPPED_COLUMNS} />
            </Card>
          )}
        </>
      )}
    </Screen>
  )
}

function NoJobs({ unavailable }: { unavailable: string | undefined }): VNode {
  if (unavailable) return <Empty title="Job history is unavailable">{unavailable}</Empty>
  return (
    <Empty title="No jobs found">
      Jobs of <code>schedule</code>, <code>oncePer</code> and <code>--once-per</code> appear here.
    </Empty>
  )
}

function Outcome({ outcome }: Pick<Run, 'outcome'>): VNode {
  const [tone, text] = OUTCOMES[outcome]
  return <Badge tone={tone}>{text}</Badge>
}

function JobState({ job: { runs, overdue } }: { job: Job }): VNode {
  return (
    <>
      {overdue && <Badge tone="warning">Overdue</Badge>}{' '}
      {runs[0] ? <Outcome outcome={runs[0].outcome} /> : <Badge tone="neutral">Not run yet</Badge>}
    </>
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
