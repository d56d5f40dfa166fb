import type { VNode } from 'preact'
import { useContext } from 'preact/hooks'
import type { DeadlockStep, Job, LockSummary, Page, Problem } from '../../protocol/views.ts'
import { ConnectionContext } from '../lib/api.ts'
import { count, duration, oneLine, relativeTime, visible } from '../lib/format.ts'
import { linkTo } from '../lib/routes.ts'
import type { IconName } from './icon.tsx'
import { whyOverdue } from './jobs.tsx'
import { Card, Notice, type Tone } from './layout.tsx'
import { CallSite, LockLink, LockLinks, OwnerLink } from './locks.tsx'

const STYLES: Readonly<Record<Problem['type'], readonly [Tone, IconName, listedAt: string]>> = {
  recovery: ['warning', 'pause', '#/locks'],
  deadlock: ['danger', 'cycle', '#/blocking'],
  'long-wait': ['warning', 'clock', '#/locks'],
  'job-failed': ['danger', 'calendar', '#/jobs'],
  'job-interrupted': ['danger', 'calendar', '#/jobs'],
  'job-overdue': ['warning', 'calendar', '#/jobs'],
  'store-missing': ['warning', 'alert', '#/locks'],
  'jobs-unreadable': ['warning', 'alert', '#/jobs'],
}

interface ProblemsProps {
  readonly kinds: readonly Page<Problem>[]
  readonly total: number
}

export function Problems({ kinds, total }: ProblemsProps): VNode | null {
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
      {kinds.map(({ items, total }) =>
        items.map((problem, index) => {
          const [tone, icon, href] = STYLES[problem.type]
          const more = index === items.length - 1 ? total - items.length : 0
          return (
            <Notice key={problem.title + index} tone={tone} icon={icon} title={problem.title}>
              <Details problem={problem} />
              {problem.advice && <p class="muted">{problem.advice}</p>}
              {more > 0 && <a href={href}>and {more.toLocaleString()} more</a>}
            </Notice>
          )
        }),
      )}
    </Card>
  )
}

function Details({ problem }: { problem: Problem }): VNode {
  if ('steps' in problem) return <Deadlock {...problem} />
  if ('lock' in problem) return <LongWait lock={problem.lock} />
  if ('job' in problem) return <JobProblem job={problem.job} />
  if ('error' in problem) return <p>{oneLine(problem.error)}</p>
  return (
    <p>
      The server may have lost leases. {problem.scope === 'server' ? 'Locks' : 'The affected locks'}{' '}
      are granted again in {duration(problem.remainingMs)}.
    </p>
  )
}

function Deadlock({ steps, total }: { steps: readonly DeadlockStep[]; total: number }): VNode {
  return (
    <>
      {steps.map((step, index) => (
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
      {total > steps.length && <p class="muted">and {count(total - steps.length, 'more task')}</p>}
    </>
  )
}

function LongWait({ lock }: { lock: LockSummary }): VNode {
  const root = lock.rootBlocker
  return (
    <>
      <p>
        <LockLink name={lock.name} /> has {count(lock.waiting, 'waiter')}
        {lock.longestWaitMs !== undefined && `, the longest for ${duration(lock.longestWaitMs)}`}
      </p>
      {root && root.type !== 'holder' && (
        <p>
          Root blocker: the {root.type === 'deadlock' ? 'cycle of waits' : 'recovery pause'} at{' '}
          <LockLink name={root.lock} />
        </p>
      )}
      {root?.type === 'holder' && (
        <p>
          Root blocker: <OwnerLink owner={root.holder} /> has held <LockLink name={root.lock} />
          {root.holder.heldMs !== undefined && ` for ${duration(root.holder.heldMs)}`}{' '}
          <CallSite owner={root.holder} />
        </p>
      )}
    </>
  )
}

function JobProblem({ job }: { job: Job }): VNode {
  const { name, runs, failed, overdue, checkedAt } = job
  const run = runs.find(
    ({ outcome, tick }) => outcome !== 'running' && tick === (job.failedTick ?? tick),
  )
  const link = (
    <a class="name" href={linkTo('jobs', name)}>
      {visible(name)}
    </a>
  )
  return (
    <>
      {failed && run && (
        <p>
          {link} started {relativeTime(run.startedAt, checkedAt)} and{' '}
          {run.outcome === 'failed' ? 'failed' : 'was interrupted'}
          {run.error && `: ${oneLine(run.error)}`}
        </p>
      )}
      {overdue && (
        <p>
          {link} {whyOverdue(job)}
        </p>
      )}
      {runs[0]?.outcome === 'running' && (
        <p>It has been running for {duration(checkedAt - runs[0].startedAt)}</p>
      )}
    </>
  )
}
