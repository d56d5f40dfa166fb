import type { WorkerState } from '../scene/state.ts'
import { progressBar } from './messages.ts'
import type { Theme } from './theme.ts'

/** One line per worker. If they do not all fit, the holder and the next waiters come first. */
export function renderStatusPanel(
  workers: readonly WorkerState[],
  width: number,
  height: number,
  theme: Theme,
): string[] {
  const priority = ({ phase }: WorkerState): number =>
    ['starting', 'trying', 'waiting', 'running'].indexOf(phase)
  const sorted = workers.toSorted((a, b) => priority(b) - priority(a) || a.ahead - b.ahead)
  const shown = workers.length < height ? workers : sorted.slice(0, Math.max(1, height - 2))
  const lines = shown.map(({ name, phase, ahead, progress }) => {
    let line = `  ${name.padEnd(4)}${phase}`
    if (phase === 'waiting') line += `  #${ahead + 1}`
    if (phase === 'running') line += `  ${progressBar(progress, Math.min(40, width - 21))}`
    return theme.worker(name, line)
  })
  if (shown.length < workers.length) lines.push(`  and ${workers.length - shown.length} more`)
  return [theme.dim('─'.repeat(width)), ...lines].map((line) => theme.symbols(line))
}
