import type { VNode } from 'preact'
import type { Holder } from '../../protocol/views.ts'
import { request } from '../lib/api.ts'
import { duration, ownerName, visible } from '../lib/format.ts'
import { ConfirmDialog } from './confirm-dialog.tsx'

const EFFECT =
  "The holder is notified at its next renewal, so its work can overlap with the next holder's. " +
  'Only the lease with this fencing token is released.'

interface ReleaseDialogProps {
  readonly name: string
  /** The holder as it was when the dialog opened. Live updates must not replace it. */
  readonly holder: Holder
  readonly onResult: (released: boolean) => void
  readonly onClose: () => void
}

export function ReleaseDialog({ name, holder, onResult, onClose }: ReleaseDialogProps): VNode {
  async function release(): Promise<void> {
    const query = { name, fence: holder.fence }
    onResult((await request<{ released: boolean }>('release', query, 'POST')).released)
  }

  return (
    <ConfirmDialog
      question="Force release this lease?"
      effect={EFFECT}
      label="Force release"
      isDestructive
      onConfirm={release}
      onClose={onClose}
    >
      <dt>Lock</dt>
      <dd class="name">{visible(name)}</dd>
      <dt>Holder</dt>
      <dd>
        {ownerName(holder)} {holder.label && <small>{visible(holder.process ?? '')}</small>}
      </dd>
      <dt>Held for</dt>
      <dd>{duration(holder.heldMs)}</dd>
      <dt>Fencing token</dt>
      <dd class="name">{holder.fence}</dd>
    </ConfirmDialog>
  )
}
