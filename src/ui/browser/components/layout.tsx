import type { ComponentChildren, VNode } from 'preact'
import { useContext, useEffect, useRef } from 'preact/hooks'
import { ConnectionContext } from '../lib/api.ts'
import { visible } from '../lib/format.ts'
import { Icon, type IconName } from './icon.tsx'

export type Tone = 'danger' | 'warning' | 'info' | 'success' | 'neutral'

interface Titled {
  readonly title: string
  readonly children?: ComponentChildren
}

/** A page. Without children, it shows that its data has not arrived. */
export function Screen({
  title,
  subtitle,
  children,
}: Titled & { subtitle?: ComponentChildren }): VNode {
  const { meta } = useContext(ConnectionContext)
  useEffect(() => {
    document.title = `${visible(title)} · Holdfast`
  }, [title])
  return (
    <>
      <div class="heading">
        <h1>{visible(title)}</h1>
        <p class="muted">{subtitle}</p>
      </div>
      {children ?? <p class="empty muted">{meta?.error ? 'No data yet.' : 'Reading locks…'}</p>}
    </>
  )
}

export function Card({ title, aside, children }: Titled & { aside?: ComponentChildren }): VNode {
  return (
    <section class="card">
      <header>
        <h2>{title}</h2>
        <div class="muted">{aside}</div>
      </header>
      {children}
    </section>
  )
}

export function Notice({
  tone,
  icon,
  title,
  children,
}: Titled & { tone: Tone; icon: IconName }): VNode {
  return (
    <div class={`notice ${tone}`}>
      <span class="symbol">
        <Icon name={icon} />
      </span>
      <div>
        <strong>{title}</strong>
        {children}
      </div>
    </div>
  )
}

/** Shows the result of an action. It takes the focus, because the action's button may be gone. */
export function Banner({
  result,
  children,
}: {
  result: unknown
  children: ComponentChildren
}): VNode {
  const banner = useRef<HTMLDivElement>(null)
  useEffect(() => {
    if (result) banner.current?.focus()
  }, [result])
  return (
    <div role="status" class="banner" tabIndex={-1} ref={banner}>
      {children}
    </div>
  )
}

/** An empty result names the location, because the usual cause is a wrong URL or namespace. */
export function Empty({ title, children }: Titled): VNode {
  const { meta } = useContext(ConnectionContext)
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children && <p class="muted">{children}</p>}
      <p class="muted">
        Checked <code>{meta?.location}</code>
      </p>
    </div>
  )
}

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }): VNode {
  return <span class={`badge ${tone}`}>{children}</span>
}
