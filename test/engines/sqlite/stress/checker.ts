/** One hold of a lock. Times are microseconds on the clock that all processes share. */
export interface Turn {
  readonly lock: string
  readonly fence: number
  readonly from: number
  /** When its process requested the lock. */
  readonly asked: number
  /** The last time at which it was certainly held. Missing if the process was killed. */
  to?: number
  /** The counter value that it wrote. */
  value?: number
  /** Why the lease was lost before its release, and how long after the grant that was noticed. */
  lost?: { readonly reason: string; readonly afterMs: number }
}

/** What one process did. */
export interface Journal {
  readonly turns: readonly Turn[]
  /** The errors of its failed calls. */
  readonly failures: readonly string[]
  /** Whether it exited cleanly. */
  readonly hasEnded: boolean
}

export function readJournal(text: string): Journal {
  const turns: Turn[] = []
  const failures: string[] = []
  let hasEnded = false
  for (const line of text.split('\n')) {
    const [what, lock = '', fence, at, value] = line.split(' ')
    const last = turns.at(-1)
    if (what === 'start') {
      turns.push({ lock, fence: Number(fence), from: Number(at), asked: Number(value) })
    } else if (what === 'failed') failures.push(JSON.parse(line.split(' ').slice(2).join(' ')))
    else if (what === 'end') hasEnded = true
    else if (last === undefined) continue
    else if (what === 'done') Object.assign(last, { to: Number(at), value: Number(value) })
    else if (what === 'late') last.to = Number(at)
    // The time of the loss is unknown.
    else if (what === 'lost') {
      const reason = JSON.parse(line.split(' ').slice(4).join(' '))
      last.to = last.from
      last.lost = { reason, afterMs: (Number(at) - last.from) / 1000 }
    }
  }
  return { turns, failures, hasEnded }
}

/**
 * Checks the turns of one lock, whose counter ends at `total`: fencing tokens must increase over
 * time, no two turns may overlap, and no update may be lost.
 */
export function problemsOf(lock: string, turns: readonly Turn[], total: number): string[] {
  const problems: string[] = []
  const values = turns.flatMap(({ value }) => (value === undefined ? [] : [value]))
  // A killed process may have incremented the counter without logging it.
  const unknown = turns.filter(({ to }) => to === undefined).length
  if (new Set(values).size < values.length) problems.push(`an update of ${lock} was lost`)
  if (total < values.length || total > values.length + unknown) {
    problems.push(
      `${lock} was counted ${values.length} to ${values.length + unknown} times: ${total}`,
    )
  }
  const inOrder = [...turns].sort((a, b) => a.from - b.from)
  for (const [index, turn] of inOrder.entries()) {
    const before = inOrder[index - 1]
    if (before === undefined) continue
    if (turn.fence <= before.fence)
      problems.push(`the fencing token of ${lock} decreased to ${turn.fence}`)
    if (turn.from < (before.to ?? before.from)) {
      problems.push(`two processes held ${lock}: tokens ${before.fence} and ${turn.fence}`)
    }
  }
  return problems
}

/**
 * How long the lock stayed held after each grant to a holder that was killed. A lock that was not
 * requested again within `askedWithinMs` is omitted, because it may have been free all along.
 */
export function orphanedMs(turns: readonly Turn[], askedWithinMs: number): number[] {
  const inOrder = [...turns].sort((a, b) => a.from - b.from)
  return inOrder.flatMap((turn, index) => {
    const next = inOrder[index + 1]
    if (turn.to !== undefined || next === undefined) return []
    return next.asked - turn.from > askedWithinMs * 1000 ? [] : [(next.from - turn.from) / 1000]
  })
}
