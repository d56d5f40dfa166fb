/*
 * A release with a deadline. It combines functions that every version of the schema has.
 */

import type { QueueEntry } from '../../core/contract/engine.ts'
import { ENTRY_SEPARATOR, encodeBarrier, PROTOCOL } from './protocol.ts'

export interface OwnedRelease {
  readonly name: 'owned release'
  readonly entry: QueueEntry
  /** The argument of `release_1`. */
  readonly argument: string
  /** See `ReleaseOptions.onSend`. */
  readonly onSend: (validMs: number) => void
}

/**
 * Replies like `release_1`, or like `acquire_1` with `again` or `late`. The barrier locks the row
 * first, and creates it if necessary, so that the release cannot wait after its deadline was checked.
 */
export const OWNED_RELEASE: string = `(SELECT CASE
    WHEN holdfast.acquire_${PROTOCOL}(args[1]) = 'again' THEN 'again'
    WHEN holdfast.now_${PROTOCOL}() > args[2]::bigint
      THEN 'late' || pg_catalog.chr(1) || ';' || holdfast.now_${PROTOCOL}()
    ELSE holdfast.release_${PROTOCOL}(args[3]) END
  FROM pg_catalog.string_to_array($1, pg_catalog.chr(1) || ',') AS args)`

export function encodeOwnedRelease({ entry, argument }: OwnedRelease, notAfterUs: number): string {
  return [encodeBarrier(entry), notAfterUs, argument].join(ENTRY_SEPARATOR)
}
