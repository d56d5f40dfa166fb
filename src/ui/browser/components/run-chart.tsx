import type { VNode } from 'preact'
import type { Job, Run } from '../../protocol/views.ts'
import { dateTime, duration } from '../lib/format.ts'
import { zoneOf } from '../lib/schedule.ts'
import { durationOf, OUTCOMES, styleOf } from './jobs.tsx'
import { Card } from './layout.tsx'

/** One bar per run, oldest first. Its height is the duration, and its colour the outcome. */
export function RunChart({ job }: { job: Job }): VNode {
  const bars = job.runs.toReversed().map((run) => ({
    outcome: run.outcome,
    ms: durationOf(run, job),
    start: dateTime(run.startedAt, zoneOf(job)),
  }))
  const durations = bars.flatMap(({ ms }) => ms ?? [])
  const longestMs = durations.length > 0 ? Math.max(...durations) : undefined
  const known = Object.keys(OUTCOMES) as Run['outcome'][]
  const legend = [...new Set([...known, ...bars.map((bar) => bar.outcome)])].flatMap((outcome) => {
    const { length } = bars.filter((bar) => bar.outcome === outcome)
    return length === 0 ? [] : { tone: styleOf(outcome)[0], text: `${length} ${outcome}` }
  })
  const longest = longestMs === undefined ? '' : `; longest ${duration(longestMs)}`
  const summary = legend.map(({ text }) => text).join(', ') + longest
  const aside = legend.map(({ tone, text }) => (
    <small key={text} class="legend">
      <i class={tone} /> {text}
    </small>
  ))
  return (
    <Card title="Durations" aside={aside}>
      <div class="chart">
        <small>{longestMs === undefined ? 'No duration recorded' : duration(longestMs)}</small>
        <div class="bars" role="img" aria-label={summary}>
          {bars.map(({ outcome, ms, start }, index) => (
            <i
              key={index}
              class={styleOf(outcome)[0]}
              style={{ height: `${(100 * (ms ?? 0)) / (longestMs || 1)}%` }}
              title={`${start}: ${outcome}, ${duration(ms)}`}
            />
          ))}
        </div>
        <small>{bars[0]?.start}</small>
        <small>{bars.length > 1 && bars.at(-1)?.start}</small>
      </div>
    </Card>
  )
}
