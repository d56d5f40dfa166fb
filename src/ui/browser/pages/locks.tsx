import type { VNode } from 'preact'
import { useContext } from 'preact/hooks'
import { Groups, Pager, Search, Select } from '../components/controls.tsx'
import { Screen } from '../components/layout.tsx'
import { LOCK_COLUMNS } from '../components/locks.tsx'
import { Table } from '../components/table.tsx'
import { ConnectionContext, useQuery, useView } from '../lib/api.ts'

const FILTERS = { '': 'All locks', waiting: 'With waiters' }
const SORTS = {
  '': 'Problems first',
  name: 'By name',
  waiting: 'Most waiters',
  held: 'Oldest hold',
}

export function Locks(): VNode {
  const [query, setQuery] = useQuery()
  const data = useView('locks', query)
  const control = { query, setQuery }
  const isFiltered = Boolean(query.search || query.filter || query.group)
  const isRecovering = useContext(ConnectionContext).meta?.recoveryMs !== undefined
  const none = isRecovering ? 'No holder is known yet' : 'No locks are held'
  return (
    <Screen title="Locks">
      {data && (
        <>
          <div class="toolbar">
            <Search label="Search by name, label or process" {...control} />
            <Select label="Filter" field="filter" options={FILTERS} {...control} />
            <Select label="Order" field="sort" options={SORTS} {...control} />
          </div>
          <Groups label="Name groups" {...data} {...control} />
          <div class="card">
            <Table
              label="Locks"
              empty={isFiltered ? 'No matching locks' : none}
              rows={data.locks.items}
              rowKey={({ name }) => name}
              columns={Object.values(LOCK_COLUMNS)}
            />
          </div>
          <Pager page={data.locks} setQuery={setQuery} />
        </>
      )}
    </Screen>
  )
}
