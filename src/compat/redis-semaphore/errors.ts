/** Passed to `onLockLost` when an automatically refreshed lock is lost. */
export class LostLockError extends Error {
  override readonly name = 'LostLockError'
}

/** `acquire` timed out. */
export class TimeoutError extends Error {
  override readonly name = 'TimeoutError'
}
