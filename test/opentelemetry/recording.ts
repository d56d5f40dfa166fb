import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { PrometheusExporter, PrometheusSerializer } from '@opentelemetry/exporter-prometheus'
import { MeterProvider } from '@opentelemetry/sdk-metrics'
import type { Holdfast } from 'holdfast'
import { type InstrumentOptions, instrument } from 'holdfast/opentelemetry'
import { onTestFinished } from 'vitest'
import { obtainPromtool } from '../../scripts/dashboard/prometheus.mjs'
import { JobCluster } from '../support/jobs/jobs.ts'

/** promtool's time starts at the Unix epoch, before any job has a tick. The engine's starts later. */
const START_SECONDS = 86_400

/** A process that Prometheus scrapes. */
export interface Target {
  readonly monitor: Holdfast
  readonly stop: () => void
}

/**
 * Scrapes the real exporter on a simulated clock, and writes the samples and the expected alerts as
 * a test for `promtool test rules`. Counters cover the whole process, so every target has the same.
 */
export class Recording {
  readonly #cluster = new JobCluster()
  readonly app: Holdfast = this.#cluster.machine()
  readonly #stepMs: number
  readonly #targets = new Map<string, PrometheusExporter>()
  /** The values of each series by step, with holes where it was absent. */
  readonly #series = new Map<string, string[]>()
  readonly #secondsMetrics = new Set<string>()
  readonly #expectations: object[] = []
  #steps = 0
  #instances = 0

  constructor(stepMs: number) {
    this.#stepMs = stepMs
    this.#cluster.offsetMs = START_SECONDS * 1000
  }

  /** Starts a process of a service. By default it has a monitor and reports job names. */
  start(service = 'shop', options: InstrumentOptions = {}): Target {
    const monitor = this.#cluster.machine()
    const exporter = new PrometheusExporter({ preventServerStart: true })
    const meterProvider = new MeterProvider({ readers: [exporter] })
    const end = instrument({ meterProvider, monitor, lockName: String, ...options })
    const labels = `job="${service}",instance="${service}-${++this.#instances}"`
    this.#targets.set(labels, exporter)
    onTestFinished(end)
    const stop = () => {
      end()
      this.#targets.delete(labels)
    }
    return { monitor, stop }
  }

  /** Lets time pass, and expects exactly these alerts at its end, each as "name service [job]". */
  async after(durationMs: number, ...alerts: string[]): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += this.#stepMs) await this.#step()
    this.#expect(alerts)
  }

  /** Lets time pass, and expects exactly these alerts at every step. */
  async throughout(durationMs: number, ...alerts: string[]): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += this.#stepMs) {
      await this.after(this.#stepMs, ...alerts)
    }
  }

  /** Rejects with promtool's report if the rules do not meet the expectations. */
  async check(rules: string): Promise<void> {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-rules-'))
    onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
    const interval = `${this.#stepMs}ms`
    // Other exporters, such as the Collector's, append the unit to a metric's name.
    const tests = ['', '_seconds'].map((suffix) => ({
      interval,
      input_series: [...this.#series].map(([series, values]) => ({
        series: series.replace(/^\w+/, (name) =>
          this.#secondsMetrics.has(name) ? name + suffix : name,
        ),
        values: Array.from(
          { length: this.#steps + 1 },
          (_, step) => values[step] ?? (values[step - 1] ? 'stale' : '_'),
        ).join(' '),
      })),
      promql_expr_test: this.#expectations,
    }))
    const file = { rule_files: ['alerts.yml'], evaluation_interval: interval, tests }
    writeFileSync(join(folder, 'alerts.yml'), rules)
    writeFileSync(join(folder, 'test.yml'), JSON.stringify(file))
    const args = ['test', 'rules', 'test.yml']
    await promisify(execFile)(await obtainPromtool(), args, { cwd: folder })
  }

  async #step(): Promise<void> {
    await this.#cluster.clock.advance(this.#stepMs)
    this.#steps += 1
    for (const [target, exporter] of this.#targets) {
      const text = new PrometheusSerializer().serialize((await exporter.collect()).resourceMetrics)
      for (const [, name = ''] of text.matchAll(/^# UNIT (\w+) s$/gm))
        this.#secondsMetrics.add(name)
      const samples = text.matchAll(/^(holdfast_\w+)(?:\{(.*)\})? (\S+)$/gm)
      for (const [, name = '', labels = '', value = ''] of samples) {
        // No rule uses the histograms, which are most of the series.
        if (name.includes('_duration_')) continue
        const series = `${name}{${target},${labels}}`
        const values = this.#series.get(series) ?? []
        const isTime = name === 'holdfast_job_last_success'
        values[this.#steps] = isTime ? String(Number(value) - START_SECONDS) : value
        this.#series.set(series, values)
      }
    }
  }

  #expect(alerts: readonly string[]): void {
    this.#expectations.push({
      expr: 'count by (alertname, job, holdfast_job_name) (ALERTS{alertstate="firing"})',
      eval_time: `${this.#steps * this.#stepMs}ms`,
      exp_samples: alerts.map((alert) => {
        const names = ['alertname', 'job', 'holdfast_job_name']
        const labels = `Holdfast${alert}`.split(' ').map((value, at) => `${names[at]}="${value}"`)
        return { labels: `{${labels.join()}}`, value: 1 }
      }),
    })
  }
}
