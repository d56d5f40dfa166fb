import type { Random } from 'holdfast'

/** The source of all randomness in a simulation, derived from one seed. */
export class Rng {
  readonly random: Random

  constructor(random: Random) {
    this.random = random
  }

  happens(probability: number): boolean {
    return probability > 0 && this.random.fraction() < probability
  }

  between([least, most]: readonly [number, number]): number {
    return least + this.random.fraction() * (most - least)
  }

  of<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.random.fraction() * choices.length)] as T
  }
}
