// @module-tag linux
// @module-tag cc
import { fileURLToPath } from 'node:url'
import { it, type TestContext } from 'vitest'
import { checkNight, timeline } from './check.ts'
import type { Night } from './night.ts'
import { runNight } from './run.ts'
import { FAULTS, type SiteName } from './sites.ts'

const library = fileURLToPath(new URL('../../../..', import.meta.url))
const timeout = 900_000

const FULL_RUN: Record<SiteName, { tags: string[] }> = {
  redis: { tags: ['full', 'redis'] },
  'redis-stock': { tags: ['full', 'redis'] },
  postgres: { tags: ['full', 'postgresql'] },
  mysql: { tags: ['full', 'mysql'] },
  mongodb: { tags: ['full', 'mongodb'] },
  sqlite: { tags: ['full'] },
  application: { tags: ['full', 'redis', 'postgresql'] },
}

async function check(night: Omit<Night, 'library'>, { expect }: TestContext): Promise<void> {
  const history = await runNight({ ...night, library })
  console.log(timeline(history))
  expect(checkNight(history, night.site)).toEqual([])
}

// The application shares this server, so the job loses its lease and the leader's function throws.
it.concurrent(
  "runs the README's service through a short night on PostgreSQL",
  { tags: ['postgresql'], timeout },
  (test) => check({ site: 'postgres', fault: 'restart', isShort: true }, test),
)

for (const fault of FAULTS) {
  for (const site of Object.keys(FULL_RUN) as SiteName[]) {
    it.concurrent(
      `runs the README's service through a ${fault} of ${site}`,
      { ...FULL_RUN[site], timeout },
      (test) => check({ site, fault }, test),
    )
  }
}
