// @module-tag isolated
/** Names, labels, owners, notes and errors stay text in every display. */
import { execFileSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus'
import { MeterProvider } from '@opentelemetry/sdk-metrics'
import * as fc from 'fast-check'
import { connect, type Holdfast } from 'holdfast'
import { instrument } from 'holdfast/opentelemetry'
import { runTick } from 'holdfast/schedule'
import { createUi } from 'holdfast/ui'
import { afterAll, beforeAll, expect, it, onTestFinished, vi } from 'vitest'
import { shellQuote } from '../../src/core/util/shell.ts'
import { PROTOCOL } from '../../src/ui/protocol/views.ts'
import { AWKWARD, awkwardTexts, INPUT_ROUNDS } from '../support/inputs.ts'
import { seed } from '../support/random.ts'
import { CliSandbox, until } from './support.ts'

vi.setConfig({ testTimeout: 240_000 * INPUT_ROUNDS, hookTimeout: 240_000 * INPUT_ROUNDS })

const UNPRINTABLE = /[^\P{Cc}\n]|[\p{Cf}\u2028\u2029]/u

let sandbox: CliSandbox
let holdfast: Holdfast
let texts: string[]

/** Each text names a failed job, and starts the names of an owned lock and an election. */
beforeAll(async () => {
  const settings = { seed: seed(import.meta.url), numRuns: 10 * INPUT_ROUNDS }
  texts = [...new Set([...AWKWARD, ...(await fc.sample(awkwardTexts, settings))])]
  sandbox = new CliSandbox()
  sandbox.url = `sqlite:${sandbox.state}/locks.db`
  holdfast = await connect(sandbox.url, { ttlMs: 3_600_000 })
  // No other tick passes during the tests.
  const now = new Date()
  const cron = `${now.getUTCMinutes()} ${now.getUTCHours()} * * *`
  for (const text of texts) {
    const error = new Error(`failed: ${text}`, { cause: text })
    const options = { cron, label: text }
    await expect(runTick(holdfast, text, options, () => Promise.reject(error))).rejects.toBe(error)
    await holdfast.mutex(`${text}O`, { label: text }).ownedBy(text).acquire({ ttlMs: 3_600_000 })
    await holdfast.election(`${text}E`).campaign({ note: text })
  }
})
afterAll(async () => {
  await holdfast?.close()
  sandbox?.dispose()
})

async function print(...args: string[]): Promise<string> {
  const { code, out, err } = await sandbox.runInProcess(args)
  expect(code, `${JSON.stringify(args)}: ${err}`).toBeLessThan(2)
  expect(out + err, JSON.stringify(args)).not.toMatch(UNPRINTABLE)
  return out
}

const parseLines = (out: string): { name: string }[] =>
  out
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as { name: string })

it('reaches the terminal without control characters', async () => {
  for (const line of ['list', 'status', 'jobs', 'jobs --problems', 'jobs --names', 'doctor']) {
    expect(await print(...line.split(' '))).not.toBe('')
  }
  for (const text of texts) {
    for (const name of [`${text}O`, `${text}E`, `${text}free`]) await print('show', '--', name)
    await print('jobs', '--exact', '--', text)
    await print('list', '--', `${text}free`)
    await print('release', '--force', '--yes', '--', `${text}free`)
  }
  // In parallel, because each waits two seconds for the unknown job to appear.
  await Promise.all(AWKWARD.map((text) => print('jobs', `--pause=${text}free`, '--yes')))
})

it('is logged by run without control characters', async () => {
  const name = AWKWARD.join('')
  const { code, err } = await sandbox.holdfast(['run', '-v', name, '-c', 'exit 0']).end()
  expect({ code, err }).toEqual({ code: 0, err: expect.stringContaining('onerror') })
  expect(err).not.toMatch(UNPRINTABLE)
})

it('is exact in JSON', async () => {
  const names = async (...args: string[]): Promise<string[]> =>
    parseLines(await print(...args, '--json')).map(({ name }) => name)
  expect((await names('jobs')).sort()).toEqual(texts.toSorted())
  expect((await names('list')).sort()).toEqual(texts.flatMap((t) => [`${t}O`, `${t}E`]).sort())
  const { jobs } = JSON.parse(await print('status', '--json')) as { jobs: { name: string }[] }
  expect(jobs.map(({ name }) => name).sort()).toEqual(texts.toSorted())
  for (const text of texts) {
    expect(JSON.parse(await print('show', '--json', '--', `${text}E`))).toMatchObject({
      name: `${text}E`,
      holders: [{ note: text }],
    })
  }
})

it('names the same job after a shell has read a printed command', { tags: ['posix'] }, async () => {
  const lines: string[] = []
  for (const text of texts) {
    const out = await print('jobs', '--problems', '--exact', '--', text)
    lines.push(/^ *(holdfast jobs .*--retry-failed.*)$/m.exec(out)?.[1] ?? out)
  }
  const input = `holdfast() { printf '%s\\0' "$@"; printf '\\1'; }\n${lines.join('\n')}\n`
  const output = execFileSync('bash', { input, cwd: sandbox.folder, encoding: 'utf8' })
  const named = output
    .split('\x01')
    .slice(0, -1)
    .map((words) => /\0--retry-failed[=\0]([^\0]*)/.exec(words)?.[1])
  expect(named).toEqual(texts)
  expect(readdirSync(sandbox.folder)).not.toContain('X')
})

it('reads back in bash after quoting', { tags: ['posix'] }, async () => {
  const words = await fc.sample(awkwardTexts, {
    seed: seed(import.meta.url),
    numRuns: 500 * INPUT_ROUNDS,
  })
  const input = words.map((word) => `printf '%s\\0' ${shellQuote(word)}\n`).join('')
  const output = execFileSync('bash', { input, cwd: sandbox.folder, encoding: 'utf8' })
  expect(output.split('\0').slice(0, -1)).toEqual(words)
})

it("is exact in the UI server's replies, and breaks none of its views", async () => {
  const ui = createUi(holdfast)
  const view = async (resource: string, query: Record<string, string>): Promise<unknown> => {
    const search = new URLSearchParams({ resource: PROTOCOL + resource, ...query })
    const response = await ui.fetch(new Request(`http://app.test/?${search.toString()}`))
    expect(response.status, search.toString()).toBe(200)
    expect(response.headers.get('content-type')).toMatch(/^application\/json/)
    return ((await response.json()) as { data: unknown }).data
  }
  for (const text of texts) {
    expect(await view('lock', { name: `${text}O` })).toMatchObject({
      summary: { name: `${text}O` },
      holders: { items: [{ owner: text, label: text }] },
    })
    expect(JSON.stringify(await view('job', { name: text }))).toContain(
      `"name":${JSON.stringify(text)}`,
    )
    const query = { search: text, group: text, filter: text, sort: text, offset: text }
    for (const resource of ['overview', 'locks', 'blocking', 'processes', 'timeline', 'jobs']) {
      await view(resource, query)
    }
  }
})

it('breaks no line of Prometheus metrics, and reads back from their labels', async () => {
  const reader = new PrometheusExporter({ preventServerStart: true })
  const meterProvider = new MeterProvider({ readers: [reader] })
  onTestFinished(instrument({ monitor: holdfast, meterProvider, lockName: String }))
  let lines: string[] = []
  const scrape = async (): Promise<boolean> => {
    const text = new PrometheusSerializer().serialize((await reader.collect()).resourceMetrics)
    lines = text.split('\n').filter((line) => line !== '' && !line.startsWith('#'))
    return text.includes('holdfast_job_failed')
  }
  await until(scrape, { what: 'the status gauges' })
  const sample = /^\w+(\{(\w+="([^"\\\n]|\\[\\"n])*",?)*\})? \S+$/
  expect(lines.filter((line) => !sample.test(line))).toEqual([])
  const labels = lines
    .filter((line) => line.startsWith('holdfast_job_failed'))
    .flatMap((line) => [...line.matchAll(/="((?:[^"\\]|\\.)*)"/g)])
    .map(([, value = '']) =>
      value.replace(/\\(.)/g, (_, char: string) => (char === 'n' ? '\n' : char)),
    )
  // Metrics keep the first 100 names.
  expect(texts.filter((text) => labels.includes(text))).toHaveLength(Math.min(texts.length, 100))
})
