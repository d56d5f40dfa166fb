/** Obtains Prometheus without installing anything. Rejects if it is unavailable. */
export function obtainPrometheus(): Promise<string>

/** Obtains `promtool` in the same way. */
export function obtainPromtool(): Promise<string>

/** One series of a query result: its labels, and its points as [time in seconds, value]. */
export interface PrometheusSeries {
  readonly metric: Readonly<Record<string, string>>
  readonly values: readonly (readonly [number, number])[]
}

export interface RunningPrometheus {
  readonly url: string
  /** The current result of a query: one point for each series. */
  query(expression: string): Promise<readonly PrometheusSeries[]>
  queryRange(
    expression: string,
    range: { start: number; end: number; step: number },
  ): Promise<readonly PrometheusSeries[]>
  stop(): Promise<void>
}

/** Starts a Prometheus that scrapes `targets` ("host:port") every second, storing in `folder`. */
export function startPrometheus(options: {
  bin: string
  targets: readonly string[]
  folder: string
  ruleFiles?: readonly string[]
}): Promise<RunningPrometheus>

/** A panel of the dashboard, and its queries. */
export interface Panel {
  readonly title: string
  readonly type: 'stat' | 'timeseries'
  readonly unit: string
  readonly stacked: boolean
  readonly queries: readonly { readonly expression: string; readonly legend: string }[]
}

/** The panels of docs/dashboards/holdfast.json, with all values of each variable selected. */
export function dashboardPanels(times: { rate: string; range: string }): readonly Panel[]
