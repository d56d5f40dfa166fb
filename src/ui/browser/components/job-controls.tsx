import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { JOB_ACTIONS, type JobAction, type JobActionReply } from '../../protocol/job-actions.ts'
import type { Job } from '../../protocol/views.ts'
import { request } from '../lib/api.ts'
import { visible } from '../lib/format.ts'
import { describeSchedule } from '../lib/schedule.ts'
import { ConfirmDialog } from './confirm-dialog.tsx'
import { Icon, type IconName } from './icon.tsx'
import { Notice } from './layout.tsx'

export function JobControls({ job }: { job: Job }): VNode {
  const [action, setAction] = useState<JobAction>()
  const [reply, setReply] = useState<JobActionReply>()
  const button = (each: JobAction, icon: IconName): VNode => (
    <button type="button" onClick={() => setAction(each)}>
      <Icon name={icon} />
      {JOB_ACTIONS[each].label}…
    </button>
  )
  const isDone = reply?.outcome === 'done' && reply.warning === undefined
  return (
    <>
      <div class="toolbar">
        {button('run-now', 'play')}
        {job.failed && button('retry-failed', 'cycle')}
        {job.paused ? button('resume', 'calendar') : !job.manual && button('pause', 'pause')}
      </div>
      <div role="status" class="banner">
        {reply && (
          <Notice
            tone={isDone ? 'success' : 'warning'}
            icon={isDone ? 'check' : 'alert'}
            title={visible(reply.message)}
          >
            {reply.warning && <p>{visible(reply.warning)}</p>}
          </Notice>
        )}
      </div>
      {action && (
        <ConfirmDialog
          {...JOB_ACTIONS[action]}
          onConfirm={() =>
            request<JobActionReply>(action, { name: job.name }, 'POST').then(setReply)
          }
          onClose={() => setAction(undefined)}
        >
          <dt>Job</dt>
          <dd class="name">{visible(job.name)}</dd>
          <dt>Schedule</dt>
          <dd>{describeSchedule(job)}</dd>
        </ConfirmDialog>
      )}
    </>
  )
}
