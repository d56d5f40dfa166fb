import type { VNode } from 'preact'
import type { ProcessSummary, Views } from '../../protocol/views.ts'
import { Pager, Search } from '../components/controls.tsx'
import { Badge, Screen } from '../components/layout.tsx'
import { CallSite, LockLink, NameLink, StateBadge } from '../components/locks.tsx'
import { type Column, Table } from '../components/table.tsx'
import { useQuery, useView } from '../lib/api.ts'
import { duration, visible } from '../lib/format.ts'

const PROCESS_COLUMNS: readonly Column<ProcessSummary>[] = [
  {
    title: 'Process',
    cell: ({ process, deadlock }) => (
      <>
        <NameLink list="processes" name={process} />{' '}
        {deadlock && <Badge tone="danger">{deadlock}</Badge>}
      </>
    ),
  },
  { title: 'Labels', cell: ({ labels }) => visible(labels.join(', ')) || '–' },
  { title: 'Holding', isNumeric: true, cell: ({ holding }) => holding.toLocaleString() },
  { title: 'Waiting', isNumeric: true, cell: ({ waiting }) => waiting.toLocaleString() },
  {
    title: 'Waiters behind it',
    isNumeric: true,
    cell: ({ blocking }) => blocking.toLocaleString(),
  },
  { title: 'Oldest hold', isNumeric: true, cell: ({ oldestHoldMs }) => duration(oldestHoldMs) },
]

export function Processes(): VNode {
  const [query, setQuery] = useQuery()
  const page = useView('processes', query)
  return (
    <Screen title="Processes" subtitle="The processes that hold or wait for a lock.">
      {page && (
        <>
          <Search label="Search by host, process ID or label" query={query} setQuery={setQuery} />
          <div class="card">
            <Table
              label="Processes"
              empty="No processes found"
              rows={page.items}
              rowKey={({ process }) => process}
              columns={PROCESS_COLUMNS}
            />
          </div>
          <Pager page={page} setQuery={setQuery} />
        </>
      )}
    </Screen>
  )
}

const ENTRY_COLUMNS: readonly Column<Views['process']['items'][number]>[] = [
  {
    title: 'Lock',
    cell: ({ lock, entry }) => (
      <>
        <LockLink name={lock.name} />
        <CallSite owner={entry} />
      </>
    ),
  },
  { title: 'State', cell: ({ lock }) => <StateBadge lock={lock} /> },
  { title: 'Role', cell: ({ entry }) => ('fence' in entry ? 'Holder' : 'Waiter') },
  { title: 'Label', cell: ({ entry }) => visible(entry.label ?? '–') },
  {
    title: 'Duration',
    isNumeric: true,
    cell: ({ entry }) => duration('fence' in entry ? entry.heldMs : entry.waitedMs),
  },
]

export function Process({ name }: { name: string }): VNode {
  const [query, setQuery] = useQuery()
  const page = useView('process', { ...query, name })
  return (
    <Screen title={name} subtitle="The locks that this process holds or waits for.">
      {page && (
        <>
          <div class="card">
            <Table
              label="Locks"
              empty="This process has no locks"
              rows={page.items}
              columns={ENTRY_COLUMNS}
            />
          </div>
          <Pager page={page} setQuery={setQuery} />
        </>
      )}
    </Screen>
  )
}
