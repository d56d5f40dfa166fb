import type { VNode } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Holder } from '../../protocol/views.ts'
import { request } from '../lib/api.ts'
import { duration, ownerName, visible } from '../lib/format.ts'

interface ReleaseDialogProps {
  readonly name: string
  /** The holder as it was when the dialog opened. Live updates must not replace it. */
  readonly holder: Holder
  readonly onResult: (released: boolean) => void
  readonly onClose: () => void
}

export function ReleaseDialog({ name, holder, onResult, onClose }: ReleaseDialogProps): VNode {
  const dialog = useRef<HTMLDialogElement>(null)
  const [isBusy, setBusy] = useState(false)
  const [error, setError] = useState<string>()
  useLayoutEffect(() => dialog.current?.showModal(), [])

  async function release(): Promise<void> {
    setBusy(true)
    try {
      const query = { name, fence: holder.fence }
      onResult((await request<{ released: boolean }>('release', query, 'POST')).released)
      dialog.current?.close()
    } catch (failure) {
      setError(`The release was not confirmed. ${(failure as Error).message}`)
      setBusy(false)
    }
  }

  return (
    <dialog
      ref={dialog}
      onClose={onClose}
      onCancel={(event) => isBusy && event.preventDefault()}
      aria-labelledby="release-title"
      aria-describedby="release-risk"
    >
      <h2 id="release-title">Force release this lease?</h2>
      <dl>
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
      </dl>
      <p id="release-risk" class="muted">
        The holder is notified at its next renewal, so its work can overlap with the next holder's.
        Only the lease with this fencing token is released.
      </p>
      {error && (
        <p role="alert" class="error">
          {error}
        </p>
      )}
      <footer>
        <button type="button" autofocus disabled={isBusy} onClick={() => dialog.current?.close()}>
          Cancel
        </button>
        <button type="button" class="destructive" disabled={isBusy} onClick={() => void release()}>
          Force release
        </button>
      </footer>
    </dialog>
  )
}
