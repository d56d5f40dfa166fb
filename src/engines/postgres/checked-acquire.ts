/*
 * A claim with `checksResult`. It combines existing functions, so it needs no new schema.
 */

import { NO_RESULT, PROTOCOL } from './protocol.ts'

const SEPARATOR = "(pg_catalog.chr(1) || ';')"

/**
 * Replies like `acquire_1`, and adds a field to a grant if the lock has no result. The record is
 * read after the grant, with a new snapshot. At a stricter isolation level, the snapshot could be
 * older than the last holder's write, so the caller has to read.
 */
export const CHECKED_ACQUIRE: string = `(SELECT CASE
    WHEN NOT pg_catalog.starts_with(reply, 'held')
      OR pg_catalog.current_setting('transaction_isolation') <> 'read committed' THEN reply
    WHEN pg_catalog.strpos(holdfast.read_record_${PROTOCOL}(
      'result' || ${SEPARATOR} || pg_catalog.split_part(request, ${SEPARATOR}, 1)
    ), ${SEPARATOR}) > 0 THEN reply
    ELSE reply || ${SEPARATOR} || '${NO_RESULT}' END
  FROM (SELECT $1::text) AS given(request), holdfast.acquire_${PROTOCOL}(request) AS reply)`
