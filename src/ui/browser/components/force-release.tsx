import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { Release } from '../../protocol/views.ts'
import { request } from '../lib/api.ts'
import { duration, ownerName, visible } from '../lib/format.ts'
import { ConfirmDialog } from './confirm-dialog.tsx'
import { Banner, Notice } from './layout.tsx'

const LEASE = {
  question: 'Force release this lease?',
  label: 'Force release',
  effect:
    "The holder is notified at its next renewal, so its work can overlap with the next holder's. " +
    'Only the lease with this fencing token is released.',
}

const RUN = {
  question: 'Stop this run?',
  label: 'Stop run',
  effect:
    "This force releases the run's lease, and never that of a later run. Its process is notified " +
    'at its next renewal. Work that ignores this continues, and can overlap with the next run.',
}

interface ForceReleaseProps {
  /** Opens the dialog. It has the holder that the operator chose, which no update may replace. */
  readonly choice: Release | undefined
  readonly onClose: () => void
}

/** The confirmation of a forced release, and then its result. */
export function ForceRelease({ choice, onClose }: ForceReleaseProps): VNode {
  const [result, setResult] = useState<{ fence: number; released: boolean }>()
  async function release({ name, holder: { fence, type = 'lease' } }: Release): Promise<void> {
    setResult({
      fence,
      ...(await request<{ released: boolean }>('release', { name, fence, type }, 'POST')),
    })
  }

  return (
    <>
      <Banner result={result}>{result && <ReleaseResult {...result} />}</Banner>
      {choice && (
        <ConfirmDialog
          {...(choice.isRun ? RUN : LEASE)}
          isDestructive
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

function ReleaseResult({ fence, released }: { fence: number; released: boolean }): VNode {
  return (
    <Notice
      tone={released ? 'success' : 'info'}
      icon={released ? 'check' : 'alert'}
      title={released ? 'Lease released' : 'Nothing was released'}
    >
      <p>
        The lease with fencing token {fence} {released ? 'was removed' : 'had already ended'}.
      </p>
    </Notice>
  )
}
