import type { WorkerState } from '../scene/state.ts'
import type { Theme } from './theme.ts'

const MIN_WIDTH_FOR_CAPTIONS = 60

/** One bar per worker, in grant order, above a time axis. Fits any `width` of 24 or more. */
export function renderTimeline(
  workers: readonly WorkerState[],
  width: number,
  theme: Theme,
): string[] {
  const grantedAt = ({ interval }: WorkerState): number => interval?.fromMs ?? Number.MAX_VALUE
  const rows = workers.toSorted((a, b) => grantedAt(a) - grantedAt(b))
  const endMs = Math.max(1, ...rows.map((row) => row.interval?.toMs ?? row.endedAtMs ?? 0))
  const captions = rows.map((row) => (width < MIN_WIDTH_FOR_CAPTIONS ? '' : `  ${caption(row)}`))
  const indent = Math.max(...rows.map(({ name }) => name.length)) + 4
  const barWidth = Math.max(10, width - indent - Math.max(...captions.map((text) => text.length)))
  const column = (ms: number): number => Math.round((Math.min(ms, endMs) / endMs) * barWidth)

  const bars = rows.map(({ name, interval, triedAtMs = endMs, endedAtMs = triedAtMs }, index) => {
    const start = Math.min(barWidth - 1, column(interval?.fromMs ?? endedAtMs))
    // Even the shortest hold gets one column.
    const end = Math.max(start + 1, column(interval?.toMs ?? 0))
    // The lease of a dead holder blocks the lock until the next grant.
    const nextGrant = column(rows[index + 1]?.interval?.fromMs ?? 0)
    let bar = ' '.repeat(Math.min(start, column(triedAtMs))).padEnd(start, '·')
    if (interval === undefined) bar += '✖'
    else if (interval.ending === 'released') bar = bar.padEnd(end, '█')
    else bar = `${bar.padEnd(end - 1, '█')}╳`.padEnd(nextGrant, '░')
    const styled = bar.padEnd(barWidth).replace(/[·░]+/g, theme.dim).replace(/[╳✖]/, theme.bad)
    return (
      theme.worker(name, `  ${name}`.padEnd(indent) + styled) + theme.dim(captions[index] ?? '')
    )
  })
  const axis = renderAxis(endMs, barWidth).map((line) => theme.dim(' '.repeat(indent) + line))
  return [...bars, ...axis].map((line) => theme.symbols(line).trimEnd())
}

function caption({ interval, phase }: WorkerState): string {
  if (interval === undefined) return phase === 'refused' ? 'refused' : ''
  const range = `${Math.round(interval.fromMs)} to ${Math.round(interval.toMs)} ms`
  return interval.ending === 'released' ? range : `${range}, ${interval.ending}`
}

function renderAxis(endMs: number, width: number): string[] {
  // The step is the smallest of 1, 2, 5, 10, 20... that leaves two columns between labels.
  const minStep = Math.max(1, (endMs * (String(Math.round(endMs)).length + 2)) / width)
  const power = 10 ** Math.floor(Math.log10(minStep))
  const step = power * ([1, 2, 5].find((factor) => factor * power >= minStep) ?? 10)
  let ticks = '└'
  let labels = '0'
  for (let ms = step; ms <= endMs; ms += step) {
    const column = Math.round((ms / endMs) * width)
    if (column < width) ticks = `${ticks.padEnd(column, '─')}┬`
    if (column + `${ms} ms`.length <= width) labels = labels.padEnd(column) + ms
  }
  return [ticks.padEnd(width, '─'), `${labels} ms`]
}
