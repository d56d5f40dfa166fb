import { graphlib, layout } from '@dagrejs/dagre'
import type { RefObject, VNode } from 'preact'
import { useId, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { Graph, LockSummary, Wait } from '../../protocol/views.ts'
import { count, duration, ownerName, visible } from '../lib/format.ts'
import { linkTo } from '../lib/routes.ts'

interface Point {
  readonly x: number
  readonly y: number
}

const LOCK_SIZE = { width: 224, height: 82 }
const QUEUE_SIZE = { width: 150, height: 58 }
const LABEL_SIZE = { width: 84, height: 20 }

const lockId = (name: string): string => `lock ${name}`
const sourceId = ({ from, to }: Wait): string => (from === undefined ? `queue ${to}` : lockId(from))

/** Draws an arrow from each waiting task to the lock that it waits for. */
export function WaitGraph({ graph }: { graph: Graph }): VNode {
  const { locks, waits, omitted } = graph
  const shape = JSON.stringify([
    locks.map(({ name }) => name),
    waits.map(({ from, to }) => [from, to]),
  ])
  const container = useRef<HTMLDivElement>(null)
  const availableWidth = useWidth(container)
  const [across, down] = useMemo(() => [place(graph, 'LR'), place(graph, 'TB')] as const, [shape])
  const placed =
    across.graph().width <= Math.max(availableWidth, down.graph().width) ? across : down
  const { width, height } = placed.graph()
  const id = useId()
  const box = (node: string) => {
    const { x, y, width, height } = placed.node(node)
    return inPixels({ left: x - width / 2, top: y - height / 2, width, height })
  }
  const edge = (wait: Wait): Point & { points: Point[] } =>
    placed.edge(sourceId(wait), lockId(wait.to))
  const roots = new Set(
    locks.filter(({ state }) => state === 'long-wait').map(({ rootBlocker }) => rootBlocker?.lock),
  )
  return (
    <div ref={container} class="graph" role="group" aria-label="Who blocks whom" tabIndex={0}>
      <div class="canvas" style={inPixels({ width, height })}>
        <svg width={width} height={height} role="img" aria-label={waits.map(describe).join(' ')}>
          {waits.map((wait, index) => (
            <g key={index} class={wait.isDeadlocked ? 'danger' : 'neutral'}>
              <marker
                id={`${id}-${index}`}
                viewBox="0 0 8 8"
                refX="8"
                refY="4"
                markerWidth="6"
                markerHeight="6"
                orient="auto"
              >
                <path d="M0 0 8 4 0 8z" />
              </marker>
              <path class="edge" d={curve(edge(wait).points)} marker-end={`url(#${id}-${index})`} />
              <text x={edge(wait).x} y={edge(wait).y}>
                waits {wait.first?.waitedMs !== undefined && duration(wait.first.waitedMs)}
              </text>
            </g>
          ))}
        </svg>
        {waits
          .filter(({ from }) => from === undefined)
          .map((wait) => (
            <div key={wait.to} class="node queue" style={box(sourceId(wait))}>
              <strong>{count(wait.count, 'waiter')}</strong>
              {wait.first && (
                <small>
                  {wait.count > 1 && 'first: '}
                  {ownerName(wait.first)}
                </small>
              )}
            </div>
          ))}
        {locks.map((lock) => (
          <LockNode
            key={lock.name}
            lock={lock}
            isRoot={roots.has(lock.name)}
            box={box(lockId(lock.name))}
          />
        ))}
      </div>
      {omitted > 0 && <p class="muted">Not drawn: {count(omitted, 'more connected lock')}.</p>}
    </div>
  )
}

function LockNode({
  lock,
  isRoot,
  box,
}: {
  lock: LockSummary
  isRoot: boolean
  box: Record<string, string>
}): VNode {
  const { name, state, oldestHolder: holder, holderCount } = lock
  const [tone, tag] =
    state === 'deadlocked'
      ? ['danger', lock.problem]
      : isRoot
        ? ['warning', 'Root blocker']
        : ['neutral']
  return (
    <a class={`node ${tone}`} style={box} href={linkTo('locks', name)} title={visible(name)}>
      {tag && <span class="badge">{tag}</span>}
      <strong class="name">{visible(name)}</strong>
      <span>
        {holder ? ownerName(holder) : 'No holder'}
        {holderCount > 1 && ` and ${holderCount - 1} more`}
      </span>
      {holder?.heldMs !== undefined && (
        <small>
          held {duration(holder.heldMs)}
          {holder.label && holder.process && ` · ${visible(holder.process)}`}
        </small>
      )}
    </a>
  )
}

/** Preact adds no unit to a number in `style`. */
function inPixels(lengths: Record<string, number>): Record<string, string> {
  return Object.fromEntries(Object.entries(lengths).map(([name, value]) => [name, `${value}px`]))
}

function useWidth(element: RefObject<HTMLElement | null>): number {
  const [width, setWidth] = useState(0)
  useLayoutEffect(() => {
    const measure = (): void => setWidth(element.current?.clientWidth ?? 0)
    measure()
    addEventListener('resize', measure)
    return () => removeEventListener('resize', measure)
  }, [element])
  return width
}

function place({ locks, waits }: Graph, rankdir: 'LR' | 'TB') {
  const placed = new graphlib.Graph()
  placed.setGraph({
    rankdir,
    nodesep: 28,
    edgesep: 24,
    ranksep: 56,
    marginx: 20,
    marginy: 28,
  })
  for (const { name } of locks) placed.setNode(lockId(name), { ...LOCK_SIZE })
  for (const wait of waits) {
    if (wait.from === undefined) placed.setNode(sourceId(wait), { ...QUEUE_SIZE })
    placed.setEdge(sourceId(wait), lockId(wait.to), { ...LABEL_SIZE, labelpos: 'c' })
  }
  layout(placed)
  for (const { v, w } of placed.edges()) {
    if (v === w) placed.edge(v, w).points = loop(placed.node(v), placed.edge(v, w), rankdir)
  }
  return placed
}

/** For a task that waits for its own lock. dagre places the label, but misplaces the points. */
function loop({ x, y }: Point, label: Point, rankdir: 'LR' | 'TB'): Point[] {
  const [bottom, right] = [y + LOCK_SIZE.height / 2, x + LOCK_SIZE.width / 2]
  return [-1, -1, 1, 1].map((side, index) => {
    const isEnd = index === 0 || index === 3
    return rankdir === 'LR'
      ? { x: x + 80 * side, y: isEnd ? bottom : label.y }
      : { x: isEnd ? right : label.x, y: y + 26 * side }
  })
}

/** Rounds the corners of a polyline. */
function curve(points: readonly Point[]): string {
  const segments = points.map(({ x, y }, index) => {
    const next = points[index + 1]
    if (index === 0) return `M${x} ${y}`
    return next ? `Q${x} ${y} ${(x + next.x) / 2} ${(y + next.y) / 2}` : `L${x} ${y}`
  })
  return segments.join('')
}

function describe(wait: Wait): string {
  if (wait.from === undefined) return `${count(wait.count, 'waiter')} for ${wait.to}.`
  return `A holder of ${wait.from} waits for ${wait.to}.`
}
