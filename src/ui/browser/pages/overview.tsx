import type { VNode } from 'preact'
import { useContext } from 'preact/hooks'
import type { DeadlockStep, Job, LockSummary, Page, Views } from '../../protocol/views.ts'
import { Card, Empty, Notice, Screen } from '../components/layout.tsx'
import { CallSite, LOCK_COLUMNS, LockLink, LockLinks, OwnerLink } from '../components/locks.tsx'
import { Table } from '../components/table.tsx'
import { ConnectionContext, useView } from '../lib/api.ts'
import { count, duration, relativeTime, visible } from '../lib/format.ts'
import { linkTo } from '../lib/routes.ts'

const TOTALS = [
  ['locks', 'Locks', '#/locks'],
  ['waiting', 'Waiters', '#/blocking'],
  ['processes', 'Processes', '#/processes'],
  ['jobs', 'Jobs', '#/jobs'],
] as const

export function Overview(): VNode {
  const data = useView('overview')
  const counts = useContext(ConnectionContext).meta?.counts
  const { name, state, holder, held, waiting, waited } = LOCK_COLUMNS
  return (
    <Screen title="Overview">
      {data && counts && (
        <>
          <Problems data={data} total={counts.problems} />
          <div class="totals">
            {TOTALS.map(([key, title, href]) => (
              <a key={key} class="card" href={href}>
                <span class="muted">{title}</span> <strong>{counts[key].toLocaleString()}</strong>
              </a>
            ))}
          </div>
          <div class="columns">
            <Card title="Longest waits">
              {data.queues.length === 0 ? (
                <Empty title="No waiters" />
              ) : (
                <Table
                  label="Longest waits"
                  rows={data.queues}
                  rowKey={(lock) => lock.name}
                  columns={[name, state, waiting, waited]}
                />
              )}
            </Card>
            <Card title="Oldest holds">
              {data.oldest.length === 0 ? (
                <Empty title="No leases" />
              ) : (
                <Table
                  label="Oldest holds"
                  rows={data.oldest}
                  rowKey={(lock) => lock.name}
                  columns={[name, holder, held]}
                />
              )}
            </Card>
          </div>
          {data.risks.length > 0 && (
            <Card
              title="Engine configuration"
              aside={
                <>
                  Full check: <code>holdfast doctor</code>
                </>
              }
            >
              {data.risks.map(({ code, severity, seen, advice }) => (
                <Notice
                  key={code + seen}
                  tone={severity === 'danger' ? 'danger' : 'warning'}
                  icon="alert"
                  title={seen}
                >
                  <p class="muted">{advice}</p>
                </Notice>
              ))}
            </Card>
          )}
        </>
      )}
    </Screen>
  )
}

function Problems({ data, total }: { data: Views['overview']; total: number }): VNode | null {
  const { deadlocks, longWaits, jobs, recovery } = data
  const { isStale } = useContext(ConnectionContext)
  if (total === 0) {
    return isStale ? null : (
      <div class="card">
        <Notice tone="success" icon="check" title="No problems found">
          <p class="muted">
            The latest sample shows no deadlock, long wait, or failed or overdue job.
          </p>
        </Notice>
      </div>
    )
  }
  return (
    <Card title={count(total, 'problem')} aside={<a href="#/blocking">Who blocks whom</a>}>
      {recovery && (
        <Notice tone="warning" icon="pause" title="Recovery pause">
          <p>
            The server may have lost leases.{' '}
            {recovery.scope === 'server' ? 'Locks' : 'The affected locks'} are granted again in{' '}
            {duration(recovery.remainingMs)}.
          </p>
        </Notice>
      )}
      {deadlocks.items.map((steps, index) => (
        <Deadlock key={index} steps={steps} />
      ))}
      <More page={deadlocks} noun="deadlock" href="#/blocking" />
      {longWaits.items.map((lock) => (
        <LongWait key={lock.name} lock={lock} />
      ))}
      <More page={longWaits} noun="long wait" href="#/locks" />
      {jobs.items.map((job) => (
        <JobProblem key={`job ${job.name}`} job={job} />
      ))}
      <More page={jobs} noun="job" href="#/jobs" />
    </Card>
  )
}

function More({
  page,
  noun,
  href,
}: {
  page: Page<unknown>
  noun: string
  href: string
}): VNode | null {
  const hidden = page.total - page.items.length
  return hidden === 0 ? null : (
    <p class="footnote">
      <a href={href}>{count(hidden, `more ${noun}`)}</a>
    </p>
  )
}

function Deadlock({ steps }: { steps: Page<DeadlockStep> }): VNode {
  const hidden = steps.total - steps.items.length
  return (
    <Notice tone="danger" icon="cycle" title="Deadlock">
      {steps.items.map((step, index) => (
        <p key={index}>
          <OwnerLink owner={step} />{' '}
          {step.holds.length > 0 && (
            <>
              holds <LockLinks names={step.holds} /> and{' '}
            </>
          )}
          waits for <LockLink name={step.waitsFor} /> <CallSite owner={step} />
        </p>
      ))}
      {hidden > 0 && <p class="muted">and {count(hidden, 'more task')}</p>}
    </Notice>
  )
}

function LongWait({ lock }: { lock: LockSummary }): VNode {
  const root = lock.rootBlocker
  return (
    <Notice tone="warning" icon="clock" title="Long wait">
      <p>
        <LockLink name={lock.name} /> has {count(lock.waiting, 'waiter')}
        {lock.longestWaitMs !== undefined && `, the longest for ${duration(lock.longestWaitMs)}`}
      </p>
      {root && root.type !== 'holder' && (
        <p>
          Root blocker: the {root.type} of <LockLink name={root.lock} />
        </p>
      )}
      {root?.type === 'holder' && (
        <p>
          Root blocker: <OwnerLink owner={root.holder} /> has held <LockLink name={root.lock} />
          {root.holder.heldMs !== undefined && ` for ${duration(root.holder.heldMs)}`}{' '}
          <CallSite owner={root.holder} />
        </p>
      )}
    </Notice>
  )
}

function JobProblem({ job }: { job: Job }): VNode {
  const run = job.runs.find(({ outcome }) => outcome !== 'running')
  const link = (
    <a class="name" href={linkTo('jobs', job.name)}>
      {visible(job.name)}
    </a>
  )
  return (
    <Notice
      tone={job.failed ? 'danger' : 'warning'}
      icon="calendar"
      title={job.failed ? 'Job failed' : 'Job overdue'}
    >
      {job.failed && run && (
        <p>
          {link} started {relativeTime(run.startedAt, job.checkedAt)} and{' '}
          {run.outcome === 'failed' ? 'failed' : 'was interrupted'}
          {run.error && `: ${visible(run.error)}`}
        </p>
      )}
      {job.overdue && job.nextTick !== null && (
        <p>
          {link} was due {relativeTime(job.nextTick, job.checkedAt)}
        </p>
      )}
    </Notice>
  )
}
