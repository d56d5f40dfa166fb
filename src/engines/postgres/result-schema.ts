import { ADVISORY_CLASS } from './protocol.ts'

/**
 * Returns the statement that creates the table of `onceIn` in the current schema, beside your own
 * tables. It is safe to run repeatedly or concurrently. The lock schema is not needed.
 */
export function onceInSchema(): string {
  return `DO $holdfast$
DECLARE api_role name;
BEGIN
  PERFORM pg_advisory_xact_lock(${ADVISORY_CLASS}, 0);
  IF to_regclass(quote_ident(current_schema()) || '.holdfast_result') IS NOT NULL THEN RETURN; END IF;
  CREATE TABLE holdfast_result (id text PRIMARY KEY, value text NOT NULL, expires_at bigint);
  CREATE INDEX holdfast_result_expires_at_idx ON holdfast_result (expires_at);
  -- Supabase would serve the table to browsers.
  FOR api_role IN SELECT rolname FROM pg_roles WHERE rolname IN ('anon', 'authenticated') LOOP
    EXECUTE format('REVOKE ALL ON holdfast_result FROM %I', api_role);
  END LOOP;
END $holdfast$`
}
