// @module-tag full
// @module-tag ecosystem
// @module-tag tracing
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { codeOf } from '../../support/docs/blocks.mjs'
import { ecosystemFolder } from '../../support/package/ecosystem.ts'
import { startMysql } from '../../support/servers/mysql.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'
import { type Application, isFromDriver, type Span, startApplication } from './application.ts'

/** The manual's sampler, which has no type annotations. */
function writeSampler(): string {
  const file = join(ecosystemFolder(), 'sampler.mjs')
  writeFileSync(file, codeOf('idleJobSampler'))
  return file
}

const CASES = [
  { name: 'PostgreSQL', client: 'URL', start: startPostgres, tags: ['postgresql'] },
  { name: 'a pg pool', client: 'pg', start: startPostgres, tags: ['postgresql'] },
  { name: 'MySQL', client: 'URL', start: startMysql, tags: ['mysql'] },
]

for (const { name, client, start, tags } of CASES) {
  it(`drops an idle job's traces, and keeps a request's: ${name}`, { tags }, async () => {
    await using server = await start()
    const settings = { client, url: server.url }
    await using filtered = await startApplication({ ...settings, samplerModule: writeSampler() })
    await using unfiltered = await startApplication(settings)
    const untilSpan = (application: Application, matches: (span: Span) => boolean) =>
      until(async () => (await application.call<Span[]>('takeSpans')).some(matches), {
        what: 'a span',
        everyMs: 1000,
      })
    await filtered.call('scheduleIdleJob')
    // A new job is recorded under its lock.
    await untilSpan(filtered, ({ text }) => text.includes('hold mutex'))
    await unfiltered.call('scheduleIdleJob')
    for (let seen = 0; seen < 5; seen++) await untilSpan(unfiltered, isFromDriver)
    expect(await filtered.call('takeSpans')).toEqual([])

    await filtered.call('request')
    const spans = await filtered.call<Span[]>('takeSpans')
    expect(spans.map(({ text }) => JSON.parse(text).name)).toEqual(
      expect.arrayContaining(['request', 'acquire mutex', 'hold mutex']),
    )
    expect(spans.some(isFromDriver)).toBe(true)
  })
}
