/** The first wait of a process that finds the job's mutex unavailable. */
export const MIN_POLL_MS = 50

/** The longest time between two checks of a process that finds the job's mutex unavailable. */
export const MAX_POLL_MS = 1000

/**
 * The longest time between two reads of an idle process. It bounds the effect of clock drift and
 * suspension, and the time to restore a lost record or to notice another timing.
 */
export const MAX_SLEEP_MS = 60_000
