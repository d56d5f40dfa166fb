import { ERRORS } from '@tus/server'

/** A locker for `@tus/server`. A stalled request gives way when its client resumes elsewhere. */
export const holdfastLocker = (holdfast) => ({
  newLock(id) {
    let lease
    return {
      async lock(signal, requestRelease) {
        lease = await holdfast
          .mutex(`upload:${id}`)
          .acquire({ signal, timeoutMs: 30_000, onWaiter: requestRelease })
          .catch((error) => {
            // tus's own lockers report an abort as a timeout too.
            const gaveUp = signal.aborted || error.code === 'HOLDFAST_ACQUIRE_TIMEOUT'
            throw gaveUp ? ERRORS.ERR_LOCK_TIMEOUT : error
          })
        // Also stop writing if the lease is lost.
        lease.signal.addEventListener('abort', requestRelease)
      },
      unlock: () => lease[Symbol.asyncDispose](),
    }
  },
})
