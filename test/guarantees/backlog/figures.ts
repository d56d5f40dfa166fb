/** Counts what happened in a history, because a check passes trivially if its case never occurred. */
import { repeatsOf } from './checks/repeats.ts'
import { maxAgeMs } from './checks/rows.ts'
import { ticksLostToSlots } from './checks/slots.ts'
import { isInDowntime, isKnown } from './checks/ticks.ts'
import type { History } from './history.ts'
import { eventsOf, isOffAfter, outageOf, type Run, runsOf, subjectsOf } from './queries.ts'
import type { Scenario } from './script.ts'

export function figuresOf(history: History) {
  const { rushAt, loss, settings, dueBy } = history
  const subjects = subjectsOf(history)
  const runs = runsOf(history)
  const ticks = subjects
    .flatMap((subject) => subject.ticks.map((each) => ({ ...each, subject })))
    .filter(({ tick }) => tick <= dueBy)
    .map((each) => ({ ...each, own: each.subject.runs.filter(({ tick }) => tick === each.tick) }))
  const waitingAt = (time = 0) =>
    ticks.filter(
      ({ tick, own, subject }) =>
        tick < time && !isOffAfter(subject, tick) && own.every(({ at }) => at > time),
    )
  const rushWaitingAt = (time = 0) =>
    waitingAt(time).filter(({ tick, subject }) => tick === rushAt && subject.ticks.length === 1)
      .length
  const [, , firstJoin, secondJoin] = eventsOf(history, 'joined')
  const outage = outageOf(history)!
  const staleAt = outage.from + maxAgeMs(history, settings.listMs)
  const isBeforeLoss = ({ at }: Run): boolean => at < (loss?.from ?? 0)
  return {
    ticks: ticks.length,
    succeeded: ticks.filter(({ own }) => own.some(({ outcome }) => outcome === 'succeeded')).length,
    repeats: subjects.flatMap(repeatsOf).length,
    backlogMs: Math.max(...runs.filter(({ tick }) => tick === rushAt).map(({ at }) => at - rushAt)),
    oldestRowMs: Math.max(...runs.map(({ at, list }) => at - (list?.from ?? at))),
    editsWaitingAtJoin: waitingAt(firstJoin?.at).filter(
      ({ phase, tick }) => phase.version > 0 && isKnown(history, phase, tick),
    ).length,
    editsInDowntime: ticks.filter(
      ({ phase, tick }) => phase.version > 0 && isInDowntime(history, phase, tick),
    ).length,
    waitingInOutage: staleAt < outage.to ? rushWaitingAt(staleAt) : 0,
    waitingAtLossAndJoin: loss ? rushWaitingAt(secondJoin?.at) : 0,
    retriesAtLoss: ticks.filter(({ own }) => own.findLast(isBeforeLoss)?.outcome === 'failed')
      .length,
    runsLost: runs.filter((run) => isBeforeLoss(run) && run.to > loss!.since).length,
    lostToSlots: subjects.flatMap((subject) => ticksLostToSlots(history, subject)).length,
    afterOverrun: subjects.flatMap((subject) =>
      subject.runs.filter(
        ({ tick, attempt }, n) => attempt === 1 && tick < (subject.runs[n - 1]?.to ?? 0),
      ),
    ).length,
    failedLists: eventsOf(history, 'list failed').length,
  }
}

/** The situations that the scenario should have produced, but did not. */
export function missingSituations(history: History, { loss, hasSpareSlots }: Scenario): string[] {
  const figures = figuresOf(history)
  const wanted: (keyof typeof figures)[] = ['editsInDowntime', 'afterOverrun', 'failedLists']
  if (!hasSpareSlots) wanted.push('editsWaitingAtJoin', 'waitingInOutage', 'lostToSlots')
  if (loss !== 'none') wanted.push('waitingAtLossAndJoin', 'retriesAtLoss', 'runsLost')
  return wanted.filter((name) => figures[name] === 0)
}
