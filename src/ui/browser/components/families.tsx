import type { VNode } from 'preact'
import { useContext } from 'preact/hooks'
import type { Family, FamilyFailures } from '../../protocol/views.ts'
import { ConnectionContext } from '../lib/api.ts'
import { count, duration, oneLine, visible } from '../lib/format.ts'
import { linkToFamily } from '../lib/routes.ts'
import { FamilyButtons, ResumedContext, useFamilyControl } from './family-controls.tsx'
import { Notice } from './layout.tsx'

/** It is on every page, because a forgotten deferral stops a whole family. */
export function Deferrals(): VNode | null {
  const { deferred } = useContext(ConnectionContext).meta ?? {}
  const resumed = useContext(ResumedContext)
  const shown = deferred?.items.filter(({ name }) => name !== resumed)
  if (!deferred || !shown?.length) return null
  const hidden = deferred.total - deferred.items.length
  return (
    <section class="banner deferrals" aria-label="Deferred families">
      {shown.map((family) => (
        <Notice
          key={family.name}
          tone={family.isIgnored ? 'danger' : 'warning'}
          icon={family.isIgnored ? 'alert' : 'pause'}
          title={`${family.isIgnored ? 'Deferral ignored · deferred' : 'Family deferred ·'} for ${duration(family.deferredMs)}`}
        >
          <p>
            <span class="name">{visible(family.name)}</span>:{' '}
            {family.isIgnored
              ? 'a process has started one of its jobs anyway. The overview names that process.'
              : 'none of its jobs starts until it is resumed.'}{' '}
            {describeFailed(family)}
          </p>
          <RerunCaution family={family} />
          <FamilyButtons family={family} />
          <ResumeCommand family={family} />
        </Notice>
      ))}
      {hidden > 0 && <p class="muted">and {hidden.toLocaleString()} more</p>}
    </section>
  )
}

/** For the family that the list of jobs shows. While it is deferred, its banner replaces this. */
export function FamilyCard({ family }: { family: Family }): VNode | null {
  const { meta } = useContext(ConnectionContext)
  const hasBanner = meta?.deferred?.items.some(({ name }) => name === family.name)
  if (!meta?.allowJobControl || hasBanner) return null
  return (
    <div class="card">
      <Notice tone="neutral" icon="calendar" title={`Family ${visible(family.name)}`}>
        <p>
          {family.isCovered
            ? describeFailed(family)
            : 'This UI shows only some of its jobs, so it cannot control the whole family.'}
        </p>
        <RerunCaution family={family} />
        <FamilyButtons family={family} />
      </Notice>
    </div>
  )
}

function RerunCaution({ family: { failures } }: { family: Family }): VNode | null {
  return failures?.caution && failures.unrequested > 0 ? <p>{failures.caution}</p> : null
}

/** For a viewer who has no buttons. */
function ResumeCommand({ family }: { family: Family }): VNode | null {
  const hasButtons = useFamilyControl(family)
  if (hasButtons || family.resumeCommand === undefined) return null
  const first = family.failures?.unrequested
    ? 'rerun its failed ticks, as the overview says. Then '
    : ''
  return (
    <p>
      When the cause is fixed, {first}resume it:
      <code class="command">{family.resumeCommand}</code>
    </p>
  )
}

function describeFailed({ failures }: Family): string {
  if (failures === undefined) return ''
  return `${count(failures.count, 'job')} failed, with ${count(failures.requested, 'rerun')} waiting.`
}

interface FailedFamilyProps {
  readonly family: FamilyFailures
  readonly ageMs: number | undefined
  readonly command: string | undefined
}

/** A family's failed jobs as one problem, with one repair. */
export function FailedFamily({ family, ageMs, command }: FailedFamilyProps): VNode {
  const { name, failures, errors, advice } = family
  const hasButtons = useFamilyControl(family)
  const others = errors.reduce((rest, error) => rest - error.count, failures.count)
  const title = `${count(failures.count, 'job')} failed · the first ${duration(ageMs)} ago`
  return (
    <Notice tone="danger" icon="calendar" title={title}>
      <p>
        Family{' '}
        <a class="name" href={linkToFamily(name, 'failed')}>
          {visible(name)}
        </a>
        : {count(failures.requested, 'rerun')} waiting
      </p>
      <dl class="remedy">
        <dt>Errors</dt>
        <dd>
          <ul class="errors">
            {errors.map((error, index) => (
              <li key={index}>
                <span class="muted">{error.count.toLocaleString()} ×</span> {oneLine(error.cause)}
              </li>
            ))}
            {others > 0 && <li class="muted">and {count(others, 'job')} with other errors</li>}
          </ul>
        </dd>
        <dt>Next step</dt>
        <dd>
          {advice}
          {hasButtons ? (
            <FamilyButtons family={family} isRepair />
          ) : (
            failures.unrequested > 0 && <code class="command">{command}</code>
          )}
        </dd>
      </dl>
    </Notice>
  )
}
