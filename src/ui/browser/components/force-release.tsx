import type { VNode } from 'preact'
import { useContext, useState } from 'preact/hooks'
import type { Release, ReleaseReply } from '../../protocol/views.ts'
import { ConnectionContext, request } from '../lib/api.ts'
import { duration, ownerName, time, visible } from '../lib/format.ts'
import { ConfirmDialog } from './confirm-dialog.tsx'
import { Banner, Notice } from './layout.tsx'

const LEASE = {
  question: 'Force release this lease?',
  label: 'Force release',
  effect:
    "The holder is notified at its next renewal, so its work can overlap with the next holder's. " +
    'Only this lease is released, or one that its process has passed the lock to.',
}

const RUN = {
  question: 'Stop this run?',
  label: 'Stop run',
  effect:
    "This force releases the run's lease, and never that of a later run. Its process is notified " +
    'at its next renewal. Work that ignores this continues, and can overlap with the next run.',
}

/** An old success could be read as the answer to a new problem. The timeline keeps it. */
const SUCCESS_SHOWN_MS = 20_000

interface Result extends ReleaseReply {
  readonly name: string
  readonly fence: number
  readonly at: number
}

interface ForceReleaseProps {
  /** Opens the dialog. It has the holder that the operator chose, which no update may replace. */
  readonly choice: Release | undefined
  readonly onClose: () => void
}

/** The confirmation of a forced release, and then its result. */
export function ForceRelease({ choice, onClose }: ForceReleaseProps): VNode {
  const { meta, sampledAt = 0 } = useContext(ConnectionContext)
  const [latest, setResult] = useState<Result>()
  const isOld = latest && isSuccess(latest) && sampledAt > latest.at + SUCCESS_SHOWN_MS
  const result = isOld ? undefined : latest
  async function release({ name, holder }: Release): Promise<void> {
    const { fence, type = 'lease', entry = '' } = holder
    const reply = await request<ReleaseReply>('release', { name, fence, type, entry }, 'POST')
    setResult({ ...reply, name, fence, at: Date.now() })
  }

  return (
    <>
      <Banner result={result}>{result && <ReleaseResult {...result} />}</Banner>
      {choice && (
        <ConfirmDialog
          {...(choice.isRun ? RUN : LEASE)}
          isDestructive
          note={
            meta?.recoveryMs !== undefined && (
              <p class="caution warning">
                The server is recovering, and the lease could return. The release therefore waits
                until the pause ends, in {duration(meta.recoveryMs)}.
              </p>
            )
          }
          onConfirm={() => release(choice)}
          onClose={onClose}
        >
          <dt>{choice.isRun ? 'Job' : 'Lock'}</dt>
          <dd class="name">{visible(choice.name)}</dd>
          <dt>Holder</dt>
          <dd>
            {ownerName(choice.holder)}{' '}
            {choice.holder.label && <small>{visible(choice.holder.process ?? '')}</small>}
          </dd>
          <dt>Held for</dt>
          <dd>{duration(choice.holder.heldMs)}</dd>
          <dt>Fencing token</dt>
          <dd class="name">{choice.holder.fence}</dd>
        </ConfirmDialog>
      )}
    </>
  )
}

function isSuccess({ released, recoveryMs }: ReleaseReply): boolean {
  return released && recoveryMs === undefined
}

function ReleaseResult({ name, fence, at, released, recoveryMs }: Result): VNode {
  const lease = (
    <>
      As of {time(at)}, the lease of <span class="name">{visible(name)}</span> with fencing token{' '}
      {fence}
    </>
  )
  if (recoveryMs !== undefined) {
    return (
      <Notice tone="warning" icon="alert" title="The lease may return">
        <p>
          {lease} {released ? 'was removed' : 'was missing'}, but its holder can reclaim it during
          the remaining {duration(recoveryMs)} of the recovery pause. If it does, release it again.
        </p>
      </Notice>
    )
  }
  return (
    <Notice
      tone={released ? 'success' : 'info'}
      icon={released ? 'check' : 'alert'}
      title={released ? 'Lease released' : 'Nothing was released'}
    >
      <p>
        {lease} {released ? 'was removed' : 'had already ended'}.
      </p>
    </Notice>
  )
}
