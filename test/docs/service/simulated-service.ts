import { runInNewContext } from 'node:vm'
import type { Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { vi } from 'vitest'
import { codeOf } from '../../support/docs/blocks.mjs'
import type { JobCluster } from '../../support/jobs/jobs.ts'

/** Runs a code block on `holdfast`, with `scope` for its other names. */
export function evaluate(name: string, holdfast: Holdfast, scope: object) {
  return runInNewContext(`(async () => {${codeOf(name).replaceAll(/^import .*/gm, '')}})()`, {
    connect: () => holdfast,
    createHoldfast: () => holdfast,
    createServer: () => ({ listen() {} }),
    shutDownOnSignal() {},
    process: { env: {} },
    console,
    schedule,
    ...scope,
  }) as Promise<void>
}

/** Work that takes no signal, and records how often it has completed. */
export const slowWork = (cluster: JobCluster, ms: number) =>
  vi.fn(() => cluster.work(ms).then(() => ({ ok: true, status: 200, text: () => '' })))
