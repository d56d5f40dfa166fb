import type { Clock, Timer } from '../../../../core/contract/clock.ts'
import { limit } from '../connection/io-timeout.ts'

/** How long others are waited for after the first answer. */
export interface AnswerPatience {
  /** When most have answered. */
  readonly forFewMs: number
  /** In any case. */
  readonly mostMs: number
}

/**
 * Asks all servers at once and gives the answers that come soon after the first one, so that a
 * silent server holds nobody up. What comes after that goes to `tooLate`. Rejects with the last
 * failure where none answers, or with `nobody` where there is none to ask.
 */
export function soonAnswers<T, A>(
  clock: Clock,
  all: readonly T[],
  ask: (one: T) => Promise<A>,
  tooLate: (one: T, answer: A) => void,
  nobody: Error,
  { forFewMs, mostMs }: AnswerPatience,
): Promise<Map<T, A>> {
  return new Promise((resolve, reject) => {
    const answers = new Map<T, A>()
    let open = all.length
    let isOver = false
    let isLate = false
    let timers: readonly Timer[] | undefined
    let failure: unknown = nobody
    const end = (): void => {
      if (isOver) return
      isOver = true
      for (const timer of timers ?? []) timer.cancel()
      if (answers.size > 0) resolve(answers)
      else reject(failure)
    }
    const endIfEnough = (): void => {
      if (open === 0 || (isLate && answers.size > all.length / 2)) end()
    }
    const settled = (): void => {
      open -= 1
      endIfEnough()
    }
    const late = (): void => {
      isLate = true
      endIfEnough()
    }
    endIfEnough()
    for (const one of all) {
      ask(one).then(
        (answer) => {
          if (isOver) return tooLate(one, answer)
          answers.set(one, answer)
          timers ??= [limit(clock, late, forFewMs), limit(clock, end, mostMs)]
          settled()
        },
        (error: unknown) => {
          failure = error
          settled()
        },
      )
    }
  })
}
