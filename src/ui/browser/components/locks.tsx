import type { VNode } from 'preact'
import type { LockState, LockSummary, Owner } from '../../protocol/views.ts'
import { duration, kindName, ownerName, visible } from '../lib/format.ts'
import { linkTo, type NamedPage } from '../lib/routes.ts'
import { Badge, type Tone } from './layout.tsx'
import type { Column } from './table.tsx'

const STATES: Readonly<Record<LockState, readonly [Tone, string?]>> = {
  deadlocked: ['danger'],
  'long-wait': ['warning'],
  recovering: ['warning', 'Recovering'],
  contended: ['info', 'Contended'],
  held: ['success', 'Held'],
  cooldown: ['neutral', 'Cooldown'],
}

export function StateBadge({ lock }: { lock: LockSummary }): VNode {
  const [tone, text] = STATES[lock.state]
  return <Badge tone={tone}>{lock.problem ?? text}</Badge>
}

export function NameLink({ list, name }: { list: NamedPage; name: string }): VNode {
  return (
    <a class="name" href={linkTo(list, name)}>
      {visible(name)}
    </a>
  )
}

export function LockLink({ name }: { name: string }): VNode {
  return <NameLink list="locks" name={name} />
}

export function LockLinks({ names }: { names: readonly string[] }): VNode {
  return <>{names.map((name, index) => [index > 0 && ', ', <LockLink key={name} name={name} />])}</>
}

export function OwnerLink({ owner }: { owner: Owner }): VNode {
  if (owner.process === undefined) return <span class="muted">{ownerName(owner)}</span>
  return (
    <a class="owner" href={linkTo('processes', owner.process)}>
      {ownerName(owner)} {owner.label && <small>{visible(owner.process)}</small>}
    </a>
  )
}

export function CallSite({ owner }: { owner: Owner }): VNode | null {
  return owner.callSite ? <code class="call-site">{visible(owner.callSite)}</code> : null
}

export const LOCK_COLUMNS = {
  name: {
    title: 'Lock',
    cell: (lock) => (
      <>
        <LockLink name={lock.name} />
        {lock.kind !== 'mutex' && <small class="line">{kindName(lock)}</small>}
      </>
    ),
  },
  state: { title: 'State', cell: (lock) => <StateBadge lock={lock} /> },
  holder: {
    title: 'Holder',
    cell: ({ oldestHolder, holderCount }) => (
      <>
        {oldestHolder ? <OwnerLink owner={oldestHolder} /> : '–'}
        {holderCount > 1 && <small class="line">and {holderCount - 1} more</small>}
      </>
    ),
  },
  held: { title: 'Held for', isNumeric: true, cell: (lock) => duration(lock.oldestHolder?.heldMs) },
  waiting: { title: 'Waiters', isNumeric: true, cell: ({ waiting }) => waiting.toLocaleString() },
  waited: { title: 'Longest wait', isNumeric: true, cell: (lock) => duration(lock.longestWaitMs) },
} satisfies Record<string, Column<LockSummary>>
