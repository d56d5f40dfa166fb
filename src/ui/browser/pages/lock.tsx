import type { VNode } from 'preact'
import { useContext, useState } from 'preact/hooks'
import type {
  Holder,
  LockSummary,
  Owner,
  Page,
  Release,
  Views,
  Waiter,
} from '../../protocol/views.ts'
import { Pager } from '../components/controls.tsx'
import { Events } from '../components/events.tsx'
import { ForceRelease } from '../components/force-release.tsx'
import { Card, Empty, Notice, Screen } from '../components/layout.tsx'
import { CallSite, LockLinks, OwnerLink, StateBadge } from '../components/locks.tsx'
import { BlockerName, headline, Remedy } from '../components/problems.tsx'
import { type Column, Table } from '../components/table.tsx'
import { WaitGraph } from '../components/wait-graph.tsx'
import { ConnectionContext, useQuery, useView } from '../lib/api.ts'
import { count, duration, kindName, visible } from '../lib/format.ts'

const HOW_TO_ALLOW = (
  <>
    To release a lease here, start the UI with <code>--allow-force-release</code> or{' '}
    <code>allowForceRelease</code>.
  </>
)

export function Lock({ name }: { name: string }): VNode {
  const [query, setQuery] = useQuery()
  const data = useView('lock', { ...query, name })
  const { meta } = useContext(ConnectionContext)
  const [choice, choose] = useState<Release>()
  const release = (holder: Holder): void => choose({ action: 'release', name, holder })
  const lock = data?.summary
  const subtitle = lock && (
    <>
      <StateBadge lock={lock} /> {kindName(lock)}
      {lock.recoveryMs !== undefined && ` · recovery pause ends in ${duration(lock.recoveryMs)}`}
      {lock.rootBlocker && isBehindJob(lock) && (
        <>
          {' '}
          · blocked by <BlockerName root={lock.rootBlocker} />, which is not a problem
        </>
      )}
    </>
  )
  return (
    <Screen title={name} subtitle={subtitle}>
      {data && (
        <>
          <ForceRelease choice={choice} onClose={() => choose(undefined)} />
          {data.problem && (
            <div class="card">
              <Notice
                tone={lock?.state === 'deadlocked' ? 'danger' : 'warning'}
                icon="alert"
                title={headline(data.problem)}
              >
                {/* The table of holders has the button for this lock. */}
                <Remedy
                  {...data.problem}
                  choose={
                    data.problem.rootBlocker?.lock === name
                      ? undefined
                      : (repair) => choose(repair as Release)
                  }
                />
              </Notice>
            </div>
          )}
          <Card title="Holders" aside={lock && !meta?.allowForceRelease && HOW_TO_ALLOW}>
            {lock && data.holders.total > 0 ? (
              <Holders
                lock={lock}
                holders={data.holders.items}
                onRelease={data.isOutsidePrefix ? undefined : release}
              />
            ) : (
              <NoHolders {...data} />
            )}
          </Card>
          <Pager page={data.holders} setQuery={setQuery} />
          {data.graph && (
            <Card title="Who blocks whom">
              <WaitGraph graph={data.graph} />
            </Card>
          )}
          {lock && lock.waiting > 0 && <Queue lock={lock} page={data.waiters} />}
          <Pager
            page={data.waiters}
            setQuery={({ offset = '0' }) => setQuery({ ...query, queueOffset: offset })}
          />
          {data.events.length > 0 && (
            <Card title="Recent events">
              <Events events={data.events} />
            </Card>
          )}
        </>
      )}
    </Screen>
  )
}

function NoHolders({ unavailable, mayReturn, isOutsidePrefix }: Views['lock']): VNode {
  if (mayReturn && !isOutsidePrefix) {
    return (
      <Empty title="No holder is known yet">
        {unavailable ?? 'After an outage, a holder may still reclaim its lease.'}
      </Empty>
    )
  }
  if (unavailable) return <Empty title="This lock cannot be read">{unavailable}</Empty>
  return <Empty title="This lock is not held" />
}

function isBehindJob({ rootBlocker: root }: LockSummary): boolean {
  return root?.type === 'holder' && root.expected === true
}

interface HoldersProps {
  readonly lock: LockSummary
  readonly holders: readonly Holder[]
  /** Absent if this UI cannot release the lock. */
  readonly onRelease: ((holder: Holder) => void) | undefined
}

function Holders({ lock, holders, onRelease }: HoldersProps): VNode {
  const { meta } = useContext(ConnectionContext)
  const action = (holder: Holder): VNode =>
    holder.fence === 0 || onRelease === undefined ? (
      <small>
        Use <code>holdfast release</code>
      </small>
    ) : (
      <button type="button" class="error" onClick={() => onRelease(holder)}>
        Force release…
      </button>
    )
  return (
    <Table
      label="Holders"
      rows={holders}
      rowKey={({ fence }) => fence}
      columns={[
        { title: 'Holder', cell: ownerCell },
        { title: 'Fencing token', cell: ({ fence }) => <code>{fence || '–'}</code> },
        permitsColumn(lock),
        { title: 'Held for', isNumeric: true, cell: ({ heldMs }) => duration(heldMs) },
        {
          title: 'Expires, unless renewed',
          isNumeric: true,
          cell: ({ ttlMs }) => (ttlMs === undefined ? 'never' : `in ${duration(ttlMs)}`),
        },
        meta?.allowForceRelease === true &&
          !isBehindJob(lock) && { title: 'Action', isNumeric: true, cell: action },
      ]}
    />
  )
}

function Queue({ lock, page }: { lock: LockSummary; page: Page<Waiter> }): VNode {
  const waiters = page.items
  const hasLocal = waiters.some(({ localCalls }) => localCalls)
  const shown = page.total < lock.waiting && !hasLocal ? `First ${page.total} of ` : ''
  return (
    <Card title="Queue" aside={shown + count(lock.waiting, 'waiter')}>
      <Table
        label="Queue"
        rows={waiters}
        columns={[
          { title: 'Waiter', cell: ownerCell },
          waiters.some(({ holds }) => holds.length > 0) && {
            title: 'Holds',
            cell: ({ holds }) => (holds.length > 0 ? <LockLinks names={holds} /> : '–'),
          },
          permitsColumn(lock),
          { title: 'Position', isNumeric: true, cell: (_, index) => page.offset + index + 1 },
          { title: 'Waiting for', isNumeric: true, cell: ({ waitedMs }) => duration(waitedMs) },
        ]}
      />
    </Card>
  )
}

function ownerCell({
  localCalls,
  standsInFor,
  ...owner
}: Owner & Pick<Waiter, 'localCalls'> & Pick<Holder, 'standsInFor'>): VNode {
  return (
    <>
      <OwnerLink owner={owner} />
      {localCalls && <small class="line">{count(localCalls, 'call')} inside this process</small>}
      {standsInFor !== undefined && (
        <small class="line">Stand-in for a run that has outlived lease {standsInFor}</small>
      )}
      {owner.note && <small class="line">Note: {visible(owner.note)}</small>}
      <CallSite owner={owner} />
    </>
  )
}

function permitsColumn({ kind, capacity }: LockSummary): Column<{ permits: number }> | false {
  if (kind === 'read-write') {
    const mode = (permits: number): string => (permits === capacity ? 'write' : 'read')
    return { title: 'Mode', cell: ({ permits }) => (permits === 0 ? '–' : mode(permits)) }
  }
  return (
    kind === 'semaphore' && { title: 'Permits', isNumeric: true, cell: (row) => row.permits || '–' }
  )
}
