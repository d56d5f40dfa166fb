import { isWithin, type Span } from './book.ts'
import type { Story } from './story.ts'

/** What one tenant wants, which follows from the story alone. */
export class Tenant {
  readonly id: number
  readonly absences: Span[] = []
  readonly edits: (Span & { readonly everyMs: number })[] = []
  readonly #periodMs: number

  constructor({ periodMs, incidents }: Story, id: number) {
    this.id = id
    this.#periodMs = periodMs
    for (const each of incidents) {
      if (!('ids' in each) || !each.ids.includes(id)) continue
      const span = { from: each.at, to: each.at + ('ms' in each ? each.ms : Infinity) }
      if (each.kind === 'signUp') this.absences.push({ from: 0, to: each.at })
      if (each.kind === 'leave') this.absences.push(span)
      if (each.kind === 'edit') this.edits.push({ ...span, everyMs: each.everyMs })
    }
  }

  /** Whether the table lacks its row at any moment of this time. */
  isAway(from: number, to: number = from): boolean {
    return this.absences.some((gap) => gap.from <= to && from < gap.to)
  }

  /** The time of its latest change, or `-Infinity`. */
  changedAt(until: number): number {
    const changes = [...this.absences, ...this.edits].flatMap(({ from, to }) => [from, to])
    return Math.max(...changes.filter((at) => at <= until))
  }

  everyMsAt(at: number): number {
    return this.edits.findLast((edit) => isWithin(edit, at))?.everyMs ?? this.#periodMs
  }

  wants(tick: number): boolean {
    return tick % this.everyMsAt(tick) === 0 && !this.isAway(tick)
  }

  /** The next tick of its timing, even if the tenant has left by then. */
  tickAfter(tick: number): number {
    // Every timing is a multiple of half a period.
    const next = tick + this.#periodMs / 2
    return next % this.everyMsAt(next) === 0 ? next : this.tickAfter(next)
  }
}
