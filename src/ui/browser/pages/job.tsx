import type { VNode } from 'preact'
import { useContext } from 'preact/hooks'
import type { Job, Run } from '../../protocol/views.ts'
import { FailureTree } from '../components/failure.tsx'
import { JobControls } from '../components/job-controls.tsx'
import { durationOf, JobState, NoJobs, Outcome } from '../components/jobs.tsx'
import { Badge, Card, Empty, Notice, Screen } from '../components/layout.tsx'
import { RunChart } from '../components/run-chart.tsx'
import { Table } from '../components/table.tsx'
import { ConnectionContext, useView } from '../lib/api.ts'
import { dateTime, duration, oneLine, relativeTime, visible } from '../lib/format.ts'
import { linkTo } from '../lib/routes.ts'
import { describeSchedule, nextTicks, zoneOf } from '../lib/schedule.ts'

const NEXT_TICKS = 5

const SKIP_REASONS = new Map([
  ['missed', 'No process started it in time'],
  ['overlap', 'An earlier run was in progress'],
  ['changed', 'The schedule changed'],
  ['once-per', 'oncePer ran the job instead'],
  ['paused', 'The job was paused'],
  ['late', 'Its start deadline had passed'],
])

export function JobPage({ name }: { name: string }): VNode {
  const data = useView('job', { name })
  const { meta } = useContext(ConnectionContext)
  const job = data?.job
  const subtitle = job && (
    <>
      <JobState job={job} /> {describeSchedule(job)}{' '}
      {'cron' in job.schedule && !job.manual && (
        <code class="cron">{visible(job.schedule.cron)}</code>
      )}
    </>
  )
  return (
    <Screen title={name} subtitle={subtitle}>
      {job ? (
        <>
          {meta?.allowJobControl && !('oncePerMs' in job.schedule) && <JobControls job={job} />}
          <Activity job={job} />
          <LastFailure job={job} />
          <div class="columns">
            {job.runs.length > 0 && <RunChart job={job} />}
            {!job.manual && <NextTicks job={job} />}
          </div>
          <Runs job={job} />
          {job.skipped.length > 0 && <Skipped job={job} />}
        </>
      ) : (
        data && (
          <div class="card">
            <NoJobs unavailable={data.unavailable} />
          </div>
        )
      )}
    </Screen>
  )
}

function Activity({ job }: { job: Job }): VNode {
  const { runs, pausedAt, requestedAt, checkedAt } = job
  const run = runs[0]?.outcome === 'running' && runs[0]
  return (
    <div class="card">
      {run && (
        <Notice tone="info" icon="activity" title={`Running for ${duration(durationOf(run, job))}`}>
          <p>
            Attempt {run.attempt} started {dateTime(run.startedAt, zoneOf(job))} in{' '}
            <code>{visible(run.process)}</code>.
          </p>
        </Notice>
      )}
      {requestedAt !== undefined && (
        <Notice tone="info" icon="clock" title="A requested run has not started yet">
          <p>It was requested {relativeTime(requestedAt, checkedAt)}.</p>
        </Notice>
      )}
      {pausedAt !== undefined && (
        <Notice tone="neutral" icon="pause" title={`Paused for ${duration(checkedAt - pausedAt)}`}>
          <p>Its ticks are skipped until it is resumed.</p>
        </Notice>
      )}
    </div>
  )
}

function LastFailure({ job }: { job: Job }): VNode | null {
  const run = job.runs.find(({ outcome }) => outcome !== 'running')
  if (!job.failed || run === undefined) return null
  const message = run.error ?? 'The process died or lost its lease before it recorded an outcome.'
  return (
    <Card
      title="Last failure"
      aside={`Attempt ${run.attempt}, ${dateTime(run.startedAt, zoneOf(job))}`}
    >
      <FailureTree failure={run.failure ?? { message }} />
    </Card>
  )
}

function NextTicks({ job }: { job: Job }): VNode {
  const ticks = nextTicks(job, NEXT_TICKS)
  const zone = zoneOf(job)
  const local = new Intl.DateTimeFormat().resolvedOptions().timeZone
  return (
    <Card title="Next ticks" aside={job.paused && 'Skipped while paused'}>
      {ticks.length === 0 ? (
        <Empty title="The schedule has ended" />
      ) : (
        <Table
          label="Next ticks"
          rows={ticks}
          columns={[
            zone !== undefined &&
              zone !== local && {
                title: visible(zone),
                cell: (tick) => <time>{dateTime(tick, zone)}</time>,
              },
            { title: 'Your time', cell: (tick) => <time>{dateTime(tick)}</time> },
            { title: 'Due', isNumeric: true, cell: (tick) => relativeTime(tick, job.checkedAt) },
          ]}
        />
      )}
    </Card>
  )
}

function Runs({ job }: { job: Job }): VNode {
  const { runs, lastSuccessAt, checkedAt } = job
  const at = (time: number): string => dateTime(time, zoneOf(job))
  const aside = (
    <>
      {lastSuccessAt !== undefined && `Last success ${relativeTime(lastSuccessAt, checkedAt)} · `}
      <a class="link" href={linkTo('locks', job.name)}>
        Show its lock
      </a>
    </>
  )
  return (
    <Card title="Last runs" aside={aside}>
      {runs.length === 0 ? (
        <Empty title="This job has not run yet" />
      ) : (
        <Table
          label="Last runs"
          rows={runs}
          below={errorDetails}
          rowKey={({ startedAt, tick, attempt }) => `${startedAt} ${tick} ${attempt}`}
          columns={[
            { title: 'Outcome', cell: outcomeCell },
            {
              title: 'Process',
              cell: ({ process }) => <code>{visible(process)}</code>,
            },
            { title: 'Tick', isNumeric: true, cell: ({ tick }) => at(tick) },
            { title: 'Started', isNumeric: true, cell: ({ startedAt }) => at(startedAt) },
            { title: 'Attempt', isNumeric: true, cell: ({ attempt }) => attempt },
            { title: 'Duration', isNumeric: true, cell: (run) => duration(durationOf(run, job)) },
          ]}
        />
      )}
    </Card>
  )
}

function outcomeCell({ outcome, manual }: Run): VNode {
  return (
    <>
      <Outcome outcome={outcome} /> {manual && <Badge tone="neutral">Manual</Badge>}
    </>
  )
}

function errorDetails({ error, failure }: Run): VNode | false {
  return (
    error !== undefined && (
      <details>
        <summary>{oneLine(error) || 'Error'}</summary>
        <FailureTree failure={failure ?? { message: error }} />
      </details>
    )
  )
}

function Skipped({ job }: { job: Job }): VNode {
  return (
    <Card title="Skipped ticks">
      <Table
        label="Skipped ticks"
        rows={job.skipped}
        columns={[
          {
            title: 'Reason',
            cell: ({ reason = 'Not recorded', attempt }) =>
              (SKIP_REASONS.get(reason) ?? visible(reason)) +
              (attempt ? ` (attempt ${attempt})` : ''),
          },
          { title: 'From', isNumeric: true, cell: ({ from }) => dateTime(from, zoneOf(job)) },
          { title: 'To', isNumeric: true, cell: ({ to }) => dateTime(to, zoneOf(job)) },
        ]}
      />
    </Card>
  )
}
