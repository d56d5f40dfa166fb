import type { VNode } from 'preact'
import type { EventType, TimelineEvent } from '../../protocol/views.ts'
import { oneLine, time, visible } from '../lib/format.ts'
import { linkToFamily } from '../lib/routes.ts'
import { Badge, Empty, type Tone } from './layout.tsx'
import { LockLink, OwnerLink } from './locks.tsx'

const EVENTS: Readonly<Record<EventType, readonly [Tone, string?]>> = {
  started: ['neutral', 'Sampling started'],
  paused: ['neutral', 'Sampling paused'],
  unreachable: ['danger', 'Engine unreachable'],
  reconnected: ['success', 'Engine reachable'],
  recovering: ['warning', 'Recovery started'],
  recovered: ['success', 'Recovery ended'],
  deadlock: ['danger'],
  'deadlock-ended': ['success'],
  'long-wait': ['warning', 'Long wait'],
  'force-released': ['danger', 'Force released'],
  'job-failed': ['danger', 'Job failed'],
  'job-controlled': ['info'],
  acquired: ['success', 'Acquired'],
  released: ['neutral', 'Released or expired'],
  queued: ['info', 'Queue formed'],
  drained: ['neutral', 'Queue emptied'],
}

export function Events({ events }: { events: readonly TimelineEvent[] }): VNode {
  // During a deployment, a newer server can send a type that this page lacks.
  const known = events.filter(({ type }) => type in EVENTS)
  if (known.length === 0) return <Empty title="No events observed" />
  return (
    <ol class="events" aria-label="Events">
      {known.map(({ id, at, type, title, lock, family, holder, detail }) => (
        <li key={id}>
          <time class="muted">{time(at)}</time>
          <Badge tone={EVENTS[type][0]}>{title ?? EVENTS[type][1]}</Badge>
          <div>
            {lock !== undefined && <LockLink name={lock} />}
            {family !== undefined && (
              <a class="name" href={linkToFamily(family)}>
                {visible(family)}
              </a>
            )}
            {holder && <OwnerLink owner={holder} />}
            {detail && <span class="muted">{oneLine(detail)}</span>}
          </div>
        </li>
      ))}
    </ol>
  )
}
