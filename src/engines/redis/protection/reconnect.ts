import { sleep } from '../../../core/contract/clock.ts'
import { MAX_PAUSE_MS } from '../../../core/contract/recovery.ts'
import { RedisFailure } from '../clients/base/transport.ts'
import type { RedisRequests } from '../commands/requests.ts'
import type { RecoveryChecks } from './recovery-check.ts'

/** While a single server is down, an attempt fails without any I/O. */
const DISCONNECTED_RETRY_MS = 50
const RETRY_MS = 500

/**
 * Repeats the recovery check after each disconnect, even if this process is idle, because only a
 * process that knew the earlier server can tell an emptied server from a new one. After
 * `MAX_PAUSE_MS`, every lost lease has expired or has a heartbeat.
 */
export function checkAfterDisconnects(
  requests: RedisRequests,
  recoveryChecks: RecoveryChecks,
): void {
  const { clock } = requests.settings
  const retrying = new Set<string>()

  function delayAfter({ cause }: Error): number {
    const isDown = cause instanceof RedisFailure && cause.kind === 'connection'
    return isDown && requests.transport.topology !== 'cluster' ? DISCONNECTED_RETRY_MS : RETRY_MS
  }

  async function retry(server: string): Promise<void> {
    const deadline = clock.now() + MAX_PAUSE_MS
    let delayMs = DISCONNECTED_RETRY_MS
    for (;;) {
      await sleep(clock, delayMs, undefined, false)
      const isOver = requests.isClosed || clock.now() >= deadline
      if (isOver || !recoveryChecks.isDisconnected(server)) break
      delayMs = await recoveryChecks
        .perform(server, 'connect')
        .then(() => DISCONNECTED_RETRY_MS, delayAfter)
    }
    retrying.delete(server)
  }

  requests.onDisconnect((server) => {
    if (retrying.has(server)) return
    retrying.add(server)
    void retry(server)
  })
}
