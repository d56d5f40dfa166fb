import type { Engine } from '../../../core/contract/engine.ts'
import type { CallLayer } from '../batching/call.ts'
import { replicaError } from '../commands/errors.ts'

/** Implements the `replicas` option: a grant or renewal counts only if enough replicas have it. */
export function replicaLayer(engine: Pick<Engine, 'release'>): CallLayer {
  return {
    acquire(call) {
      if (call.claim.isQueuedRestore) return
      const { read, lock } = call
      call.needsReplicas = true
      call.read = (result) => {
        const { shortfall } = result
        if (shortfall === undefined) return read(result)
        // Treat a reclaimed lease like an unconfirmed renewal: do not roll it back.
        if (call.lease) throw replicaError('renew', lock, 'unknown', shortfall)
        return engine.release(call.claim, { force: true }).then(
          () => Promise.reject(replicaError('acquire', lock, 'none', shortfall)),
          () => Promise.reject(replicaError('acquire', lock, 'unknown', shortfall)),
        )
      }
    },
    renew(call) {
      const { readEntry } = call
      call.readEntry = (entry, reply, result) => {
        const { shortfall } = result
        if (reply[0] !== 'held' || shortfall === undefined) return readEntry(entry, reply, result)
        return { state: 'unknown', error: replicaError('renew', entry.name, 'unknown', shortfall) }
      }
    },
  }
}
