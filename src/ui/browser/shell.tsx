import type { ComponentChildren, VNode } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { useLocation } from 'wouter-preact'
import type { Counts, Meta } from '../protocol/views.ts'
import { focusSearch } from './components/controls.tsx'
import { Deferrals } from './components/families.tsx'
import { FamilyControls } from './components/family-controls.tsx'
import { Icon, type IconName } from './components/icon.tsx'
import { Badge, Notice } from './components/layout.tsx'
import { RecoveryBanner } from './components/recovery.tsx'
import { type Connection, ConnectionContext, ExpiredLinkError } from './lib/api.ts'
import { duration } from './lib/format.ts'

const SECTIONS: readonly (readonly [path: string, title: string, IconName, (keyof Counts)?])[] = [
  ['', 'Overview', 'overview', 'problems'],
  ['locks', 'Locks', 'lock', 'locks'],
  ['blocking', 'Blocking', 'graph', 'waiting'],
  ['processes', 'Processes', 'process', 'processes'],
  ['timeline', 'Timeline', 'activity'],
  ['jobs', 'Jobs', 'calendar', 'jobs'],
]

/** An older sample is labelled with its age instead of "Live". */
const MAX_LIVE_AGE_MS = 5000

/** On a phone, a longer badge would cover the next section. */
const COMPACT = { notation: 'compact' } as const

/** The navigation and the connection status around every page. */
export function Shell({ children }: { children: ComponentChildren }): VNode {
  const [{ meta, sampledAt }, setReply] = useState<{ meta?: Meta; sampledAt?: number }>({})
  const [failure, setFailure] = useState<Error>()
  const [isPaused, setPaused] = useState(false)
  const [path] = useLocation()
  const main = useRef<HTMLElement>(null)
  useLayoutEffect(() => {
    // The shell lives as long as the document, so the listeners are never removed.
    addEventListener('keydown', focusSearch)
    addEventListener('hashchange', () => {
      main.current?.focus({ preventScroll: true })
      scrollTo(0, 0)
    })
  }, [])
  const connection: Connection = {
    meta,
    sampledAt,
    isPaused,
    isStale: failure !== undefined || meta?.error !== undefined,
    onFailure: setFailure,
    onReply(latest, requestedAt) {
      const ageMs = latest.sampleAgeMs
      setReply({ meta: latest, ...(ageMs !== undefined && { sampledAt: requestedAt - ageMs }) })
      setFailure(undefined)
    },
  }
  return (
    <ConnectionContext.Provider value={connection}>
      <nav aria-label="Sections">
        <button type="button" class="skip" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <div class="brand">
          <span class="symbol">
            <Icon name="lock" />
          </span>
          Holdfast
        </div>
        <Sections counts={meta?.counts} />
        {meta && <small class="mode">{modeOf(meta)}</small>}
      </nav>
      <header class="topbar">
        <code class="muted">{meta?.location}</code>
        <Freshness {...connection} />
        <button type="button" onClick={() => setPaused(!isPaused)}>
          <Icon name={isPaused ? 'play' : 'pause'} />
          {isPaused ? 'Resume' : 'Pause'} updates
        </button>
      </header>
      <main ref={main} tabIndex={-1} class={connection.isStale ? 'stale' : ''}>
        <div role="alert" class="banner">
          {connection.isStale && (
            <Notice
              tone="danger"
              icon="alert"
              title={failure ? 'Disconnected' : 'Engine unreachable'}
            >
              <p>{failure?.message ?? meta?.error}</p>
              <p>
                {!(failure instanceof ExpiredLinkError) &&
                  (isPaused
                    ? 'This may have ended. Resume updates to check again. '
                    : 'Retrying. ')}
                {meta?.counts && 'The data below is from the last successful sample.'}
              </p>
            </Notice>
          )}
        </div>
        {/* The overview lists the pause as a problem. */}
        {path !== '/' && <RecoveryBanner />}
        <FamilyControls>
          <Deferrals />
          {children}
        </FamilyControls>
      </main>
    </ConnectionContext.Provider>
  )
}

function modeOf({ allowForceRelease, allowJobControl }: Meta): string {
  if (allowForceRelease && allowJobControl) return 'All controls enabled'
  if (allowForceRelease) return 'Force release enabled'
  return allowJobControl ? 'Job control enabled' : 'Read-only'
}

function Sections({ counts }: { counts: Counts | undefined }): VNode {
  const [location] = useLocation()
  return (
    <ul>
      {SECTIONS.map(([path, title, icon, key]) => (
        <li key={path}>
          <a href={`#/${path}`} aria-current={location.split('/')[1] === path ? 'page' : undefined}>
            <Icon name={icon} />
            {title}
            {key && counts && counts[key] > 0 && (
              <small class={key === 'problems' ? 'badge danger' : ''}>
                {counts[key].toLocaleString(undefined, key === 'problems' ? COMPACT : undefined)}
              </small>
            )}
          </a>
        </li>
      ))}
    </ul>
  )
}

/** Renders again every second, and when a tab whose timers were suspended becomes visible. */
function useNow(): number {
  const [, setTicks] = useState(0)
  useEffect(() => {
    const tick = (): void => setTicks((ticks) => ticks + 1)
    const timer = setInterval(tick, 1000)
    document.addEventListener('visibilitychange', tick)
    return () => {
      clearInterval(timer)
      document.removeEventListener('visibilitychange', tick)
    }
  }, [])
  return Date.now()
}

/** The browser ages the sample itself, because replies may have stopped. */
function Freshness({ meta, sampledAt, isPaused, isStale }: Connection): VNode {
  const now = useNow()
  const ageMs = sampledAt === undefined ? undefined : now - sampledAt
  if (isPaused) return <Badge tone="neutral">Paused</Badge>
  if (isStale && (meta?.error === undefined || ageMs === undefined)) {
    return (
      <Badge tone="danger">
        Offline{ageMs !== undefined && ` · sampled ${duration(ageMs)} ago`}
      </Badge>
    )
  }
  if (ageMs === undefined) return <Badge tone="neutral">Connecting</Badge>
  if (!isStale && ageMs < MAX_LIVE_AGE_MS) return <Badge tone="success">Live</Badge>
  return <Badge tone={isStale ? 'danger' : 'neutral'}>Sampled {duration(ageMs)} ago</Badge>
}
