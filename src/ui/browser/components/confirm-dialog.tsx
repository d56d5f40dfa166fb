import type { ComponentChildren, VNode } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'

interface ConfirmDialogProps {
  readonly question: string
  readonly effect: string
  /** The text of the confirming button. */
  readonly label: string
  readonly dismissLabel?: string | undefined
  readonly isDestructive?: boolean
  /** The terms and descriptions of what the action applies to. */
  readonly children: ComponentChildren
  /** A warning or the progress, above the buttons. */
  readonly note?: ComponentChildren
  readonly onConfirm: () => Promise<void>
  readonly onClose: () => void
}

export function ConfirmDialog(props: ConfirmDialogProps): VNode {
  const { question, effect, label, isDestructive, children, onConfirm, onClose } = props
  const dialog = useRef<HTMLDialogElement>(null)
  const [isBusy, setBusy] = useState(false)
  const [error, setError] = useState<string>()
  useLayoutEffect(() => dialog.current?.showModal(), [])

  async function confirm(): Promise<void> {
    if (isBusy) return
    setBusy(true)
    setError(undefined)
    try {
      await onConfirm()
      dialog.current?.close()
    } catch (failure) {
      setError(`The server did not confirm the action. ${(failure as Error).message}`)
      setBusy(false)
    }
  }

  return (
    <dialog
      ref={dialog}
      onClose={onClose}
      onCancel={(event) => isBusy && event.preventDefault()}
      aria-labelledby="question"
      aria-describedby="effect"
    >
      <h2 id="question">{question}</h2>
      <dl>{children}</dl>
      <p id="effect" class="muted">
        {effect}
      </p>
      {props.note}
      {error && (
        <p role="alert" class="error">
          {error}
        </p>
      )}
      <footer>
        <button type="button" autofocus disabled={isBusy} onClick={() => dialog.current?.close()}>
          {props.dismissLabel ?? 'Cancel'}
        </button>
        {/* A disabled button would lose the keyboard focus. */}
        <button
          type="button"
          class={isDestructive ? 'destructive' : 'primary'}
          aria-disabled={isBusy}
          onClick={() => void confirm()}
        >
          {isBusy ? 'Waiting…' : label}
        </button>
      </footer>
    </dialog>
  )
}
