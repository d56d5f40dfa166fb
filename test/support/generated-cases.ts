import type { Reply } from '../../src/engines/redis/clients/base/transport.ts'
import { randomFrom, seed } from './random.ts'

/** Seeded choices for one generated case. */
export class Draw {
  readonly #random: () => number

  constructor(random: () => number) {
    this.#random = random
  }

  /** From 0 to `end - 1`. */
  below(end: number): number {
    return Math.floor(this.#random() * end)
  }

  chance(probability: number): boolean {
    return this.#random() < probability
  }

  pick<T>(choices: readonly T[]): T {
    return choices[this.below(choices.length)] as T
  }

  /** Up to `maxLength` values. */
  list<T>(maxLength: number, create: (index: number) => T): T[] {
    return Array.from({ length: this.below(maxLength + 1) }, (_, index) => create(index))
  }

  /** Up to `maxPieces` of the pieces, joined. */
  text(pieces: readonly string[], maxPieces: number): string {
    return this.list(maxPieces, () => this.pick(pieces)).join('')
  }

  shuffled<T>(values: readonly T[]): T[] {
    const keyed = values.map((value) => ({ value, key: this.#random() }))
    return keyed.sort((a, b) => a.key - b.key).map(({ value }) => value)
  }
}

/**
 * Checks `count` generated cases, times `HOLDFAST_PARSER_RUNS`. Pass `import.meta.url` of the test
 * file.
 */
export function forEachCase(file: string, count: number, check: (draw: Draw) => void): void {
  const factor = Number(process.env['HOLDFAST_PARSER_RUNS'] || 1)
  if (!(factor >= 1)) throw new TypeError('HOLDFAST_PARSER_RUNS must be a number of at least 1.')
  const draw = new Draw(randomFrom(seed(file)))
  for (let index = 0; index < count * factor; index++) check(draw)
}

const ODD_VALUES: readonly Reply[] = [
  null,
  '',
  'x',
  '?',
  '1.5',
  '1e99',
  -1,
  0,
  7,
  2 ** 53,
  [],
  [[]],
]

/** A Redis reply in which one value, at any depth, is replaced or removed. */
export function damaged(draw: Draw, reply: Reply): Reply {
  if (!Array.isArray(reply) || reply.length === 0 || draw.chance(0.05)) return draw.pick(ODD_VALUES)
  const members = reply as readonly Reply[]
  const index = draw.below(members.length)
  if (draw.chance(0.15)) return members.toSpliced(index, 1)
  return members.with(index, damaged(draw, members[index] as Reply))
}
