import type { VNode } from 'preact'
import { Groups, Pager, Search, Select } from '../components/controls.tsx'
import { Screen } from '../components/layout.tsx'
import { LOCK_COLUMNS } from '../components/locks.tsx'
import { Table } from '../components/table.tsx'
import { useQuery, useView } from '../lib/api.ts'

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
              empty={isFiltered ? 'No matching locks' : 'No locks are held'}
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
