// @module-tag redis
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PrometheusExporter } from '@opentelemetry/exporter-prometheus'
import { MeterProvider } from '@opentelemetry/sdk-metrics'
import { connect, type Holdfast } from 'holdfast'
import { instrument } from 'holdfast/opentelemetry'
import { runTick } from 'holdfast/schedule'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import {
  dashboardPanels,
  obtainPrometheus,
  type RunningPrometheus,
  startPrometheus,
} from '../../scripts/dashboard/prometheus.mjs'
import { freePort } from '../support/servers/ports.ts'
import { type RunningServer, startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

const panels = dashboardPanels({ rate: '4s', range: '60s' })
const queries = panels.flatMap(({ title, queries: own }) =>
  own.map(({ expression }) => ({ title, expression })),
)

describe('the dashboard', () => {
  let server: RunningServer
  let holdfast: Holdfast
  let meters: MeterProvider
  let end: () => void
  let url: string
  let port: number

  beforeAll(async () => {
    port = await freePort()
    const exporter = new PrometheusExporter({ host: '127.0.0.1', port })
    url = `http://127.0.0.1:${port}/metrics`
    meters = new MeterProvider({ readers: [exporter] })
    server = await startServer()
    holdfast = await connect(server.url, { commandTimeoutMs: 30_000, requestTimeoutMs: 60_000 })
    end = instrument({
      meterProvider: meters,
      monitor: holdfast,
      monitorIntervalMs: 5000,
      lockName: String,
      longHoldMs: 3_600_000,
    })
    await runTick(holdfast, 'job', { everyMs: 3_600_000 }, () => {})
    await runWorkload()
    // A scrape omits the gauges while the first read of the status is slow.
    await until(async () => (await exported()).has('holdfast_job_last_success'), {
      what: 'the status gauges',
      timeoutMs: 60_000,
    })
  }, 120_000)
  afterAll(async () => {
    end()
    await holdfast.close()
    await meters.shutdown()
    await server.stop()
  })

  /** Produces data for every panel. */
  async function runWorkload(): Promise<void> {
    const lease = await holdfast.mutex('m').acquire()
    await lease.renew()
    await expect(holdfast.mutex('m').acquire({ timeoutMs: 20 })).rejects.toThrow()
    // On a busy machine, the call above can time out before it is queued.
    const waits = new Promise((resolve) => holdfast.on('waiting', resolve))
    const next = holdfast.mutex('m').acquire()
    await waits
    await lease.release()
    await (await next).release()
    const forced = await holdfast.mutex('m').acquire()
    await holdfast.forceRelease('m')
    await expect(forced.renew()).rejects.toThrow()
  }

  /** Scrapes the real exporter and returns the labels of each metric. */
  async function exported(): Promise<Map<string, Set<string>>> {
    const found = new Map<string, Set<string>>()
    for (const [, name = '', labels = ''] of (await (await fetch(url)).text()).matchAll(
      /^(holdfast_\w+)\{([^}]*)\}/gm,
    )) {
      const known = found.get(name) ?? new Set()
      found.set(name, known)
      for (const [, label = ''] of labels.matchAll(/(\w+)="/g)) known.add(label)
    }
    return found
  }

  it.each(queries)(
    'queries only exported metrics and labels: $title, $expression',
    async (query) => {
      const metrics = await exported()
      const { expression } = query
      const wanted = [...expression.matchAll(/(?:__name__=~"(holdfast[^"]+)"|\b(holdfast\w+)\{)/g)]
      expect(wanted).toHaveLength(1)
      const [, pattern, plain] = wanted[0] ?? []
      const exact = new RegExp(`^(?:${pattern ?? plain})$`)
      const name = [...metrics.keys()].find((each) => exact.test(each))
      expect(name, `${exact} among ${[...metrics.keys()].join()}`).toBeDefined()
      // Prometheus adds these labels when it scrapes.
      const labels = new Set([
        ...(metrics.get(name ?? '') ?? []),
        '__name__',
        'job',
        'instance',
        'le',
      ])
      const used = [...expression.matchAll(/(\w+)(?:=~|!=|=)"/g)].map(([, label = '']) => label)
      const grouped = [...expression.matchAll(/ by \(([^)]*)\)/g)].flatMap(([, list = '']) =>
        list.split(', '),
      )
      expect([...used, ...grouped].filter((label) => !labels.has(label))).toEqual([])
    },
  )

  it('queries every exported metric that no alert uses', async () => {
    const alerts = readFileSync(
      new URL('../../docs/dashboards/alerts.yml', import.meta.url),
      'utf8',
    )
    const all = new Set([...(await exported()).keys()].map((name) => name.replace(/_sum$/, '')))
    const isQueried = (name: string) =>
      queries.some(({ expression }) =>
        expression.replaceAll('(_seconds)?', '').includes(name.replace(/_(bucket|count)$/, '')),
      )
    expect(all.size).toBeGreaterThan(10)
    expect([...all].filter((name) => !isQueried(name) && !alerts.includes(name))).toEqual([])
  })

  describe('on a real Prometheus', { tags: ['prometheus'], timeout: 90_000 }, () => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-prometheus-'))
    let prometheus: RunningPrometheus
    let working = true
    let work: Promise<void>

    beforeAll(async () => {
      const targets = [`127.0.0.1:${port}`]
      prometheus = await startPrometheus({ bin: await obtainPrometheus(), targets, folder })
      work = (async () => {
        while (working) await runWorkload()
      })()
    })
    afterAll(async () => {
      working = false
      await work
      await prometheus.stop()
      rmSync(folder, { recursive: true, force: true })
    })

    it.each(queries)('returns data: $title, $expression', async ({ expression }) => {
      await until(
        async () => {
          const series = await prometheus.query(expression)
          return series.some(({ value }) => Number.isFinite(value))
        },
        { what: `data for ${expression}`, timeoutMs: 60_000, everyMs: 100 },
      )
    })
  })
})
