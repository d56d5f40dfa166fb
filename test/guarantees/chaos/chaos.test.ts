// @module-tag redis
// @module-tag linux
import { expect, it } from 'vitest'
import { seed } from '../../support/until.ts'
import { run } from './laboratory.ts'
import { line } from './report.ts'
import { scenario } from './scenarios.ts'
import { selection } from './selection.ts'

const chosen = seed(import.meta.url)

it.concurrent.each(selection)(
  '$name keeps what it promises',
  { tags: ['cc', 'postgresql', 'pgbouncer', 'redis-7.0', 'redis-8', 'valkey-8', 'valkey-9'] },
  async (chosenOne) => {
    const { name, on, kinds, strikes, more = {} } = chosenOne
    const ground = { on, server: chosenOne.server }
    const outcome = await run(scenario(name, on, kinds, { processes: 3, ...more, ground }), {
      seed: chosen,
      strikes,
      forMs: 60_000,
      // How fast service resumes is measured in the long run; here it only has to.
      slackMs: 10_000,
    })
    console.log(line(outcome))
    expect(outcome.violations).toEqual([])
    expect(outcome.figures.strikes).toBeGreaterThan(0)
  },
)
