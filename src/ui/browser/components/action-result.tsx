import type { VNode } from 'preact'
import { useContext, useRef, useState } from 'preact/hooks'
import type { JobActionReply } from '../../../operator/actions/jobs.ts'
import { ConnectionContext } from '../lib/api.ts'
import { time, visible } from '../lib/format.ts'
import { Banner, Notice } from './layout.tsx'

/** The reply to an action. `A` describes the action. */
interface Result<A> {
  readonly action: A
  readonly reply: JobActionReply
  readonly at: number
}

interface ResultState<A> {
  readonly result: Result<A> | undefined
  /** Whether the sample is from before the action, and still shows the earlier state. */
  readonly isAhead: boolean
  readonly show: (action: A, reply: JobActionReply) => void
  readonly clear: () => void
}

/**
 * Keeps the result of an action until a later sample contradicts it. `contradicts` says whether the
 * current sample shows another state than the one that the action has set.
 */
export function useResult<A>(contradicts: (action: A) => boolean): ResultState<A> {
  const { sampledAt = 0 } = useContext(ConnectionContext)
  const [result, setResult] = useState<Result<A>>()
  const confirmed = useRef<Result<A>>(undefined)
  const differs = result?.reply.outcome === 'done' && contradicts(result.action)
  if (!differs) confirmed.current = result
  const isOutdated = differs && (confirmed.current === result || sampledAt > result.at)
  if (isOutdated) setResult(undefined)
  return {
    result: isOutdated ? undefined : result,
    isAhead: differs && !isOutdated,
    show: (action, reply) => setResult({ action, reply, at: Date.now() }),
    clear: () => setResult(undefined),
  }
}

export function ActionResult<A>({ result, isAhead }: ResultState<A>): VNode {
  const isDone = result?.reply.outcome === 'done'
  return (
    <Banner result={result}>
      {result && (
        <Notice
          tone={isDone ? 'success' : 'warning'}
          icon={isDone ? 'check' : 'alert'}
          title={visible(result.reply.message)}
        >
          <p>
            As of {time(result.at)}.{isAhead && ' The page below does not show this yet.'}
          </p>
        </Notice>
      )}
    </Banner>
  )
}
