import { AsyncResource } from 'node:async_hooks'
import type { Holdfast, Lease } from 'holdfast'
import { now } from '../history.ts'
import type { Call } from '../worker/call.ts'
import type { Client } from '../worker/client.ts'
import type { Workload } from '../workload.ts'

/** A plain `close` waits this long for a callback, less a margin for its timer. */
const PLAIN_CLOSE_MS = 900

const outside = new AsyncResource('shutdown')

/**
 * Short-lived instances close during a callback that ignores its signal, while other processes wait
 * for the lock. The lease counts as valid for as long as `close` has to protect that callback.
 */
export const workload: Workload = {
  draw: () => ({ ttlMs: 3000, isShared: true }),

  run: (client, { ttlMs }) => client.repeat(() => runInstance(client, ttlMs), { pauseMs: 3000 }),
}

async function runInstance(client: Client, ttlMs: number): Promise<void> {
  const { settings } = client
  const { connect } = client.load('holdfast')
  const holdfast = await connect(settings.applicationUrl, settings.plan.options).catch(() => {})
  if (holdfast === undefined) return
  holdfast.on('lost', ({ lease, error }) =>
    client.note('lost', { fence: lease.fence, reason: error.reason }),
  )
  await client.call('close during work', client.id, (call) =>
    holdfast
      .mutex(client.id, { ttlMs })
      .run((lease) => closeAndWork(client, holdfast, call, lease, ttlMs), {
        timeoutMs: 15_000,
        signal: client.stopping,
      })
      .catch((error: unknown) => {
        const isClosed = (error as { code?: string }).code === 'HOLDFAST_CLOSED'
        if (!isClosed && error !== client.stopping.reason) throw error
      }),
  )
  await holdfast.close()
}

async function closeAndWork(
  { random, settings }: Client,
  holdfast: Holdfast,
  call: Call,
  lease: Lease,
  ttlMs: number,
): Promise<void> {
  const finishMs = random.pick([0, 50])
  const { fence, signal } = lease
  let protectedUntil = 0
  const close = (): void => {
    const at = now()
    const limitMs = finishMs > 0 ? ttlMs : PLAIN_CLOSE_MS
    if (settings.deployment.version === 'current') {
      protectedUntil = at + Math.min(lease.remainingMs, limitMs)
    }
    void holdfast.close({ finishMs })
  }
  // A callback that calls `close` itself is not waited for.
  outside.runInAsyncScope(() => setTimeout(close, 20))
  const protection = {
    fence,
    signal,
    get held(): boolean {
      const isClosed = (signal.reason as { code?: string } | undefined)?.code === 'HOLDFAST_CLOSED'
      return lease.held || (isClosed && now() < protectedUntil)
    },
  }
  await call.hold(protection, { ttlMs }, random.pick([600, 2000]))
}
