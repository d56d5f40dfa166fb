import type { VNode } from 'preact'
import { useContext, useState } from 'preact/hooks'
import { isExtra } from '../../../core/jobs/history.ts'
import { SKIP_TEXTS } from '../../protocol/skip-reasons.ts'
import type { Explanation, Job, Run } from '../../protocol/views.ts'
import { FailureTree } from '../components/failure.tsx'
import {
  type Choice,
  type Choose,
  Confirmation,
  canRerun,
  JobControls,
} from '../components/job-controls.tsx'
import { durationOf, JobState, NoJobs, Outcome } from '../components/jobs.tsx'
import { Badge, Card, Empty, Notice, Screen } from '../components/layout.tsx'
import {
  describeFailures,
  describeTick,
  headline,
  Remedy,
  Retries,
} from '../components/problems.tsx'
import { RecoveryNotice } from '../components/recovery.tsx'
import { RunChart } from '../components/run-chart.tsx'
import { Table } from '../components/table.tsx'
import { ConnectionContext, useView } from '../lib/api.ts'
import { dateTime, duration, oneLine, relativeTime, visible } from '../lib/format.ts'
import { linkTo, linkToFamily } from '../lib/routes.ts'
import { describeSchedule, nextTicks, zoneOf } from '../lib/schedule.ts'

const NEXT_TICKS = 5

export function JobPage({ name }: { name: string }): VNode {
  const data = useView('job', { name })
  const { meta } = useContext(ConnectionContext)
  const [choice, choose] = useState<Choice>()
  const job = data?.job
  const hasControls = meta?.allowJobControl && job && !('oncePerMs' in job.schedule)
  const subtitle = job && (
    <>
      <JobState job={job} /> {describeSchedule(job)}{' '}
      {'cron' in job.schedule && !job.manual && (
        <code class="cron">{visible(job.schedule.cron)}</code>
      )}{' '}
      {job.family !== undefined && (
        <a class="link" href={linkToFamily(job.family)}>
          Family: {visible(job.family)}
        </a>
      )}
    </>
  )
  const isOn = job?.offSince === undefined
  const runs = job && <Runs job={job} choose={hasControls && isOn ? choose : undefined} />
  return (
    <Screen title={name} subtitle={subtitle}>
      {job ? (
        <>
          {hasControls && <JobControls job={job} repair={data.problem?.repair} choose={choose} />}
          <Confirmation choice={choice} choose={choose} job={job} />
          <Activity job={job} problem={data.problem} recoveryMs={data.recoveryMs} choose={choose} />
          <LastFailure job={job} />
          {/* On a phone, the next ticks would push the failed runs down by a whole screen. */}
          {job.failed && runs}
          <div class="columns">
            {job.runs.length > 0 && <RunChart job={job} />}
            {!job.manual && isOn && <NextTicks job={job} />}
          </div>
          {!job.failed && runs}
          {job.skipped.length > 0 && <Skipped job={job} />}
        </>
      ) : (
        data && (
          <div class="card">
            {data.unavailable ? (
              <NoJobs unavailable={data.unavailable} />
            ) : (
              <Empty title="No job has this name" />
            )}
          </div>
        )
      )}
    </Screen>
  )
}

interface ActivityProps {
  readonly job: Job
  readonly problem: Explanation | undefined
  readonly recoveryMs: number | undefined
  readonly choose: Choose
}

function Activity({ job, problem, recoveryMs, choose }: ActivityProps): VNode {
  const { name, runs, pausedAt, offSince, checkedAt } = job
  const { meta } = useContext(ConnectionContext)
  const deferral = job.deferredAt !== undefined && ' It waits until the family is resumed.'
  const advisesStop = problem?.repair?.action === 'release' && problem.repair.isRun
  const at = (time: number): string => dateTime(time, zoneOf(job))
  const run = runs[0]?.outcome === 'running' && runs[0]
  return (
    <div class="card">
      {/* A pause of the whole server has its banner. */}
      {recoveryMs !== undefined && meta?.recoveryMs === undefined && (
        <RecoveryNotice remainingMs={recoveryMs} />
      )}
      {problem && (
        <Notice
          tone={job.failed ? 'danger' : 'warning'}
          icon="alert"
          title={headline(problem, job)}
        >
          {job.failed && <p>The job has {describeFailures(job)}.</p>}
          {/* Pending retries are listed below, in their order. */}
          {job.attempts?.retryAt === undefined && <Retries job={job} />}
          <Remedy {...problem} choose={choose} />
        </Notice>
      )}
      {run && (
        <Notice tone="info" icon="activity" title={`Running for ${duration(durationOf(run, job))}`}>
          <p>
            Attempt {ofLimit(run.attempt, run)} started {at(run.startedAt)} in{' '}
            <code>{visible(run.process)}</code>.
            {job.leaseLost &&
              ' It has lost its lease and was signaled to stop, but continues. A stand-in keeps other runs out.'}
            {recoveryMs !== undefined &&
              !job.leaseLost &&
              ' Until the recovery pause ends, it is not certain that the run is still in progress.'}
          </p>
          {meta?.allowForceRelease ? (
            !advisesStop && (
              <button
                type="button"
                class="error"
                onClick={() =>
                  choose({
                    action: 'release',
                    name,
                    holder: { ...run, heldMs: durationOf(run, job) },
                    isRun: true,
                  })
                }
              >
                Stop run…
              </button>
            )
          ) : (
            <p class="muted">
              To stop a run here, start the UI with <code>--allow-force-release</code> or{' '}
              <code>allowForceRelease</code>.
            </p>
          )}
        </Notice>
      )}
      {job.requested.map(({ tick, requestedAt }) => (
        <Notice
          key={requestedAt}
          tone="info"
          icon="clock"
          title="A requested run has not started yet"
        >
          <p>
            It was requested {relativeTime(requestedAt, checkedAt)}, on {at(requestedAt)}.
            {tick !== requestedAt && ` It is for the tick of ${at(tick)}.`}
            {deferral}
            {job.triggerAdvice &&
              ` It starts at the next call of the job's trigger. ${job.triggerAdvice}`}
          </p>
        </Notice>
      ))}
      {job.pendingRetries.map(({ tick, attempt, dueAt }) => {
        const failed = runs.find((each) => each.tick === tick)
        return (
          <Notice key={tick} tone="info" icon="cycle" title="A retry is pending">
            <p>
              Attempt {ofLimit(attempt, failed)} {dueAt > checkedAt ? 'is' : 'was'} due{' '}
              {relativeTime(dueAt, checkedAt)}, on {at(dueAt)}. It is for{' '}
              {describeTick(tick, failed && isExtra(failed), zoneOf(job))}.
              {job.paused ? ' It waits until the job is resumed.' : deferral}
              {tick === job.failedTick && !failed?.returned && ' A rerun replaces it.'}
            </p>
          </Notice>
        )
      })}
      {offSince !== undefined && (
        <Notice tone="neutral" icon="calendar" title={`Off for ${duration(checkedAt - offSince)}`}>
          <p>The application's list lacks this row or its timing, so the job cannot run.</p>
        </Notice>
      )}
      {pausedAt !== undefined && (
        <Notice tone="neutral" icon="pause" title={`Paused for ${duration(checkedAt - pausedAt)}`}>
          <p>Its ticks are skipped until it is resumed.</p>
          {job.skipped.length > 0 && (
            <button type="button" onClick={showSkipped}>
              Show skipped ticks
            </button>
          )}
        </Notice>
      )}
    </div>
  )
}

/** For example, "2 of 4". A rerun can exceed the limit. */
function ofLimit(attempt: number, run: Run | undefined): string {
  const limit = (run?.retries ?? 0) + 1
  return limit > 1 && attempt <= limit ? `${attempt} of ${limit}` : `${attempt}`
}

/** A link cannot do this, because the router owns the fragment. */
function showSkipped(): void {
  document.querySelector('[aria-label="Skipped ticks"]')?.closest('section')?.scrollIntoView()
}

function LastFailure({ job }: { job: Job }): VNode | null {
  const run = job.runs.find(
    ({ outcome, tick }) => outcome !== 'running' && tick === (job.failedTick ?? tick),
  )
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
    <Card
      title="Next ticks"
      aside={
        job.paused
          ? 'Skipped while paused'
          : job.deferredAt !== undefined && 'Held back while deferred'
      }
    >
      <Table
        label="Next ticks"
        empty="The schedule has ended"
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
    </Card>
  )
}

function Runs({ job, choose }: { job: Job; choose: Choose | undefined }): VNode {
  const { runs, lastSuccessAt, checkedAt } = job
  const at = (time: number): string => dateTime(time, zoneOf(job))
  const repeatsError = (run: Run): boolean =>
    run.error !== undefined && run.error === runs[runs.indexOf(run) - 1]?.error
  const rerun = (run: Run): VNode | string =>
    canRerun(run, job) ? (
      <button
        type="button"
        aria-label={`Rerun the tick of ${at(run.tick)}`}
        onClick={() => choose?.({ action: 'retry-failed', name: job.name, tick: run.tick })}
      >
        Rerun…
      </button>
    ) : (
      '–'
    )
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
      <Table
        label="Last runs"
        empty="This job has not run yet"
        rows={runs}
        below={(run) => !repeatsError(run) && errorDetails(run)}
        rowKey={({ startedAt, tick, attempt }) => `${startedAt} ${tick} ${attempt}`}
        columns={[
          { title: 'Outcome', cell: (run) => outcomeCell(run, repeatsError(run)) },
          {
            title: 'Process',
            cell: ({ process }) => <code>{visible(process)}</code>,
          },
          { title: 'Tick', isNumeric: true, cell: ({ tick }) => at(tick) },
          {
            title: 'Started',
            isNumeric: true,
            cell: ({ startedAt }) => at(startedAt),
          },
          { title: 'Attempt', isNumeric: true, cell: ({ attempt }) => attempt },
          { title: 'Duration', isNumeric: true, cell: (run) => duration(durationOf(run, job)) },
          choose !== undefined &&
            runs.some((run) => canRerun(run, job)) && {
              title: 'Action',
              isNumeric: true,
              cell: rerun,
            },
        ]}
      />
    </Card>
  )
}

function outcomeCell({ outcome, returned, manual }: Run, repeatsError: boolean): VNode {
  return (
    <>
      <Outcome outcome={outcome} returned={returned} />{' '}
      {manual && <Badge tone="neutral">Manual</Badge>}
      {repeatsError && <span class="muted"> same error</span>}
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
              (SKIP_TEXTS.get(reason) ?? visible(reason)) +
              (reason === 'paused' && job.family !== undefined ? ', or its row was off' : '') +
              (attempt ? ` (attempt ${attempt})` : ''),
          },
          { title: 'From', isNumeric: true, cell: ({ from }) => dateTime(from, zoneOf(job)) },
          { title: 'To', isNumeric: true, cell: ({ to }) => dateTime(to, zoneOf(job)) },
        ]}
      />
    </Card>
  )
}
