-- The capacity to report: the largest among the holders, or else that of the first waiter.
CREATE OR REPLACE FUNCTION holdfast.capacity_1(l holdfast.lock) RETURNS bigint
LANGUAGE plpgsql AS $capacity$
DECLARE
  lock_capacity bigint := 1;
BEGIN
  IF l.kind IN :EXCLUSIVE_KINDS THEN
    RETURN 1;
  ELSIF l.taken > 0 THEN
    SELECT max(capacity) INTO lock_capacity FROM holdfast.holder WHERE lock = l.name;
  ELSE
    SELECT capacity INTO lock_capacity FROM holdfast.waiter
      WHERE lock = l.name AND ticket >= l.front ORDER BY ticket, joined LIMIT 1;
  END IF;
  RETURN coalesce(lock_capacity,
    (SELECT max(capacity) FROM holdfast.long_lease WHERE lock = l.name), 1);
END $capacity$;
