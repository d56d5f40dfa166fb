/** Only the built package contains the page. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import type { Holdfast } from 'holdfast'
import type { ServeUiOptions } from 'holdfast/ui'
import { onTestFinished } from 'vitest'
import { root } from '../../cli/support.ts'

const load = createRequire(join(root, 'package.json'))
export const { connect, createHoldfast } = load('holdfast') as typeof import('holdfast')
export const { schedule, scheduleEach } = load(
  'holdfast/schedule',
) as typeof import('holdfast/schedule')
export const { memory } = load('holdfast/memory') as typeof import('holdfast/memory')
const { serveUi } = load('holdfast/ui') as typeof import('holdfast/ui')

/** Serves a UI with all controls until the test ends, and resolves to its link. */
export async function serve(holdfast: Holdfast, options?: ServeUiOptions): Promise<string> {
  const allowed = { allowForceRelease: true, allowJobControl: true }
  const ui = await serveUi(holdfast, { intervalMs: 100, ...allowed, ...options })
  onTestFinished(() => ui.close())
  return ui.url
}
