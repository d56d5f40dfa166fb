import { quote } from '../../core/contract/errors.ts'
import { summarizeError } from '../../core/jobs/failure.ts'
import { describeRun } from '../../core/jobs/interruptions.ts'
import { formatValue } from '../../core/options/validation.ts'
import type { Warning } from '../../core/warnings/log.ts'
import type { FamilySettings } from '../options/options.ts'
import { incident } from '../reporting/warnings.ts'
import type { MisnamedColumn } from './column-checker.ts'
import type { DropCause, DroppedWork } from './dropped-work.ts'

/** Tenants can save any number of timings, at any time, so their family has an hourly limit. */
export function limitedPerFamily(family: string, finding: Warning): Warning {
  return { ...finding, rule: 'incident', subject: family, incident: undefined }
}

/** What is seen, what that endangers, and the advice. */
const FAMILY_FAULTS = {
  list: [
    'cannot list its rows',
    'This process starts none of their ticks until it can.',
    'Check list() and the engine.',
  ],
  row: [
    'has an invalid row',
    'Its job does not run.',
    'Correct the row. nextTicks() checks a timing before it is saved.',
  ],
  limit: [
    'has too many rows',
    'The jobs that this process already has continue, but it adds no more.',
    'List only the rows that are on, or divide them between several names and processes.',
  ],
  step: [
    'cannot read or claim a job',
    'Its ticks wait, and other jobs may be affected too.',
    'Check the server, or run holdfast doctor.',
  ],
} as const

export type FamilyFault = keyof typeof FAMILY_FAULTS

/** `name` is that of the job concerned, or else the same as `family`. */
export function familyWarning(
  fault: FamilyFault,
  family: string,
  name: string,
  error: unknown,
): Warning {
  const [what, endangers, advice] = FAMILY_FAULTS[fault]
  // The message of an invalid timing already explains its cause.
  const isOwn = fault !== 'list' && error instanceof RangeError
  const summary = isOwn ? error.message : summarizeError(error)
  const job = name === family ? '' : `, ${quote(name)}`
  const seen = `scheduleEach() of ${quote(family)} ${what}${job}: ${summary.replace(/\.$/, '')}.`
  // Invalid rows must not use up the limit of the other faults.
  const warning: Warning = {
    code: 'job-list',
    subject: `${family} ${fault}`,
    seen,
    endangers,
    advice,
  }
  // `FamilyReporter` reports an outage once, so a second one is new even if it has the same error.
  return fault === 'list' ? warning : incident(warning)
}

export function emptyListWarning(family: string, count: number): Warning {
  return incident({
    code: 'job-list',
    subject: family,
    seen: `list() of ${quote(family)} no longer returns any row, so ${count} jobs are being switched off.`,
    endangers: 'Their ticks are skipped until their rows return.',
    advice: 'If that is not intended, check the query. It must throw when it fails.',
  })
}

export function noTimingWarning(family: string): Warning {
  return {
    code: 'job-list',
    rule: 'setup',
    seen: `No row from list() of ${quote(family)} has the field cron or everyMs.`,
    endangers: 'All of them are off.',
    advice: 'Select the column under one of those names, or use null for a row that is off.',
  }
}

/** For a row of `family`, or else for the argument of `nextTicks`. */
export function misnamedColumnWarning({ column, field }: MisnamedColumn, family?: string): Warning {
  const row =
    family === undefined
      ? 'The timing given to nextTicks()'
      : `A row from list() of ${quote(family)}`
  return {
    code: 'job-list',
    rule: 'setup',
    // The body of a request can have any fields, which must not use up the limit of a list.
    subject: family ?? 'nextTicks()',
    seen: `${row} has the field ${formatValue(column)}, which is ignored. Did you mean ${field}?`,
    endangers: field === 'timezone' ? 'Its ticks are in UTC.' : 'It is off, and has no ticks.',
    advice: `Pass the value as ${field}, or set ${field} to null if this is intended.`,
  }
}

export function differingListsWarning(family: string, name: string): Warning {
  return incident({
    code: 'job-conflict',
    subject: family,
    seen: `Another process has switched job ${quote(name)} off, but list() here still returns its row.`,
    endangers: 'This process switches the job on again, and runs it.',
    advice:
      'This is normal during a deployment. Otherwise, let every process with this name list the same rows.',
  })
}

export function slotsWarning({ family, concurrency, graceMs }: FamilySettings): Warning {
  return {
    code: 'job-slots',
    subject: family,
    seen: `scheduleEach() of ${quote(family)} has been at its concurrency of ${concurrency} for over ${graceMs} ms.`,
    endangers: 'Further ticks wait, and become overdue unless another process runs them.',
    advice:
      'Set maxHoldMs to free the slots of runs that hang, raise concurrency, or raise graceMs if the wait is expected.',
  }
}

export function skippedForSlotWarning(
  { family, concurrency }: FamilySettings,
  name: string,
  tick: number,
): Warning {
  return {
    code: 'job-slots',
    // A warning of a long wait must not hide that work was lost.
    subject: `${family} skipped`,
    seen: `${describeRun(name, tick)} was skipped while it waited for a slot, because scheduleEach() of ${quote(family)} was at its concurrency of ${concurrency}.`,
    endangers: 'Other rows may lose ticks too, which is not logged for an hour.',
    advice:
      'Raise concurrency, or move frequent jobs to a separate family: a scheduleEach() with another name.',
  }
}

const MAKE_UP =
  'holdfast jobs --problems prints a command that makes up for it once graceMs has passed.'

/** `--if-tick` needs a tick in the history, which a dropped request or an unstored tick lacks. */
const CHECK_FIRST =
  'check holdfast jobs --runs first, and call runJob() only if no run has started or been requested since'

const DROPPED_RUN_ADVICE = `If the row was meant to be absent, do nothing. Otherwise, holdfast jobs --problems prints a command that repeats a failed run. For a requested run, ${CHECK_FIRST} this warning.`

/** Why the work was dropped, and the advice. */
const DROP_CAUSES: Record<DropCause, readonly [reason: string, advice: string]> = {
  unlisted: [
    'its row has returned after no list() of this process had shown it',
    `If the row was meant to be absent, do nothing. If it was hidden by mistake, ${MAKE_UP} To keep the ticks of rows that are still hidden, defer the family, restore them, and resume it.`,
  ],
  edit: [
    'its row has returned with another timing, after list() had lacked it at that time',
    `The job does not become overdue. If the row was hidden by mistake and the run is still wanted, ${CHECK_FIRST} that tick.`,
  ],
  request: [
    'a later run that runJob() requested has taken its place',
    'If the job must process every period, have it store its own progress. See holdfast/docs/guides/special-dates.md#every-missed-tick.',
  ],
  retries: [
    'it waited too long for the retries of a rerun or another requested run',
    'Those retries have ended. To prevent this, lower retries, retryDelayMs or maxRetryDelayMs.',
  ],
  deadline: [
    'it passed its startDeadlineMs, which also applies while the family is deferred',
    `retryFamily() does not repeat it. If it is still wanted, ${MAKE_UP}`,
  ],
}

export function droppedWorkWarning(
  family: string,
  name: string,
  { cause, tick }: DroppedWork,
): Warning {
  const [reason, advice] = DROP_CAUSES[cause]
  const what =
    tick === undefined
      ? `A requested run or a retry of job ${quote(name)} was dropped`
      : `${describeRun(name, tick)} was skipped`
  return {
    code: 'job-missed',
    // One cause must not use up the limit of the others.
    subject: `${family} ${cause}`,
    seen: `${what}, because ${reason}.`,
    endangers: `Other rows of ${quote(family)} may be affected too, and at most ten an hour are logged.`,
    advice: tick === undefined ? DROPPED_RUN_ADVICE : advice,
  }
}

/** `count` is the number of rows with such a tick. */
export function unstoredTickWarning(
  family: string,
  name: string,
  tick: number,
  count: number,
): Warning {
  return {
    code: 'job-missed',
    subject: `${family} unstored`,
    seen: `${describeRun(name, tick)} may be lost, because the engine has lost its history, and this process is stopping before it could restore it.`,
    endangers: `It runs only if another process has a copy. Rows of ${quote(family)} that are affected: ${count}, of which at most ten are logged.`,
    advice:
      'Wait a few minutes. Call runJob() only if neither holdfast jobs --runs nor your own data shows that it has run.',
  }
}
