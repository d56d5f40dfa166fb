import type { VNode } from 'preact'
import { useContext } from 'preact/hooks'
import type { ActivityPoint } from '../../protocol/views.ts'
import { Pager, Search, Select } from '../components/controls.tsx'
import { Events } from '../components/events.tsx'
import { Card, Screen } from '../components/layout.tsx'
import { ConnectionContext, useQuery, useView } from '../lib/api.ts'
import { time } from '../lib/format.ts'

const FILTERS = { '': 'All events', notable: 'Without routine events' }

export function Timeline(): VNode {
  const [query, setQuery] = useQuery()
  const data = useView('timeline', query)
  const control = { query, setQuery }
  return (
    <Screen
      title="Timeline"
      subtitle="Sampled while a page is open. A lease that starts and ends between two samples is not shown."
    >
      {data && (
        <>
          <div class="columns">
            <Chart title="Locks" field="locks" points={data.activity} />
            <Chart title="Waiters" field="waiting" points={data.activity} />
          </div>
          <div class="toolbar">
            <Search label="Search by lock, label or process" {...control} />
            <Select label="Filter" field="filter" options={FILTERS} {...control} />
          </div>
          <div class="card">
            <Events events={data.events.items} />
          </div>
          <Pager page={data.events} setQuery={setQuery} />
        </>
      )}
    </Screen>
  )
}

interface ChartProps {
  readonly title: string
  readonly field: 'locks' | 'waiting'
  readonly points: readonly ActivityPoint[]
}

function Chart({ title, field, points }: ChartProps): VNode | null {
  const { isPaused, isStale } = useContext(ConnectionContext)
  const [first, last] = [points[0], points.at(-1)]
  if (first === undefined || last === undefined) return null
  const peak = Math.max(...points.map((point) => point[field]))
  const segments: { fromX: number; line: string }[] = []
  for (const point of points) {
    const x = (100 * (point.at - first.at)) / Math.max(1, last.at - first.at)
    const y = 100 - (90 * point[field]) / Math.max(1, peak)
    const segment = segments.at(-1)
    if (segment && !point.followsGap) segment.line += `L${x} ${y}`
    else segments.push({ fromX: x, line: `M${x} ${y}h0` })
  }
  const when = isPaused || isStale ? `at ${time(last.at)}` : 'now'
  const summary = `${last[field].toLocaleString()} ${when} · peak ${peak.toLocaleString()}`
  return (
    <Card title={title} aside={summary}>
      <div class={`chart ${field === 'locks' ? 'info' : 'warning'}`}>
        <svg
          viewBox="0 0 100 100"
          preserveAspectRatio="none"
          role="img"
          aria-label={`${title} over time: ${summary}`}
        >
          <path
            class="area"
            d={segments.map(({ fromX, line }) => `${line}V100H${fromX}z`).join('')}
          />
          <path class="edge" d={segments.map(({ line }) => line).join('')} />
        </svg>
        <small>{time(first.at)}</small>
        <small>{time(last.at)}</small>
      </div>
    </Card>
  )
}
