import type { Problem } from './views.ts'

/**
 * The button that does what a problem's command does. None reruns a group or a missed tick. A view
 * has the command only as text, so this reads its two ends, which no name or setting can imitate.
 */
export function controlFor({ type, command = '' }: Problem): 'release' | 'rerun' | undefined {
  if (command.startsWith('holdfast release')) return 'release'
  return type !== 'job-overdue' && / --if-tick [\w:.-]+$/.test(command) ? 'rerun' : undefined
}
