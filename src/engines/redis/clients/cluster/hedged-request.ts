import type { Clock, Timer } from '../../../../core/contract/clock.ts'

/** After this long the next one is asked as well. */
const STAGGER_MS = 250

/**
 * Asks one server after the other and gives the first good answer; after a failure or silence the
 * next one is asked. Rejects with the last failure, or with `nobody` where there is none to ask.
 */
export function firstAnswer<T, A>(
  clock: Clock,
  all: readonly T[],
  ask: (one: T) => Promise<A>,
  nobody: Error,
): Promise<A> {
  return new Promise((resolve, reject) => {
    let next = 0
    let open = 0
    let timer: Timer | undefined
    let failure: unknown = nobody
    const another = (): void => {
      timer?.cancel()
      const one = all[next]
      if (one === undefined) {
        if (open === 0) reject(failure)
        return
      }
      next += 1
      open += 1
      timer = clock.setTimer(another, STAGGER_MS)
      ask(one).then(
        (answer) => {
          timer?.cancel()
          next = all.length
          resolve(answer)
        },
        (error: unknown) => {
          failure = error
          open -= 1
          another()
        },
      )
    }
    another()
  })
}
