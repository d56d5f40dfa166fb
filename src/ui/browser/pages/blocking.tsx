import type { VNode } from 'preact'
import { Pager } from '../components/controls.tsx'
import { Empty, Screen } from '../components/layout.tsx'
import { WaitGraph } from '../components/wait-graph.tsx'
import { useQuery, useView } from '../lib/api.ts'

export function Blocking(): VNode {
  const [query, setQuery] = useQuery()
  const page = useView('blocking', query)
  return (
    <Screen
      title="Who blocks whom"
      subtitle="Each box is a lock with its holder. Arrows point to the lock that is awaited."
    >
      {page && (
        <>
          {page.total === 0 && (
            <div class="card">
              <Empty title="No waiters" />
            </div>
          )}
          {page.items.map((graph) => (
            <div key={graph.locks[0]?.name} class="card">
              <WaitGraph graph={graph} />
            </div>
          ))}
          <Pager page={page} setQuery={setQuery} />
        </>
      )}
    </Screen>
  )
}
