import type { VNode } from 'preact'
import { useContext } from 'preact/hooks'
import { ConnectionContext } from '../lib/api.ts'
import { duration } from '../lib/format.ts'
import { Notice } from './layout.tsx'

export function RecoveryNotice({ remainingMs }: { remainingMs: number }): VNode {
  return (
    <Notice tone="warning" icon="pause" title={`Recovery pause · ends in ${duration(remainingMs)}`}>
      <p>
        The server may have lost leases and job histories. Work that is missing here may still be
        running, and reclaim its lease. Wait until the pause ends.
      </p>
    </Notice>
  )
}

/** A pause of the whole server makes every page incomplete. */
export function RecoveryBanner(): VNode | null {
  const { meta, isStale } = useContext(ConnectionContext)
  if (isStale || meta?.recoveryMs === undefined) return null
  return (
    <div class="banner">
      <RecoveryNotice remainingMs={meta.recoveryMs} />
    </div>
  )
}
