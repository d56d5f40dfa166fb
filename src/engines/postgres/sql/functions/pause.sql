-- The recovery pause of a lock whose fencing token is 0, or NULLs if there is none. Such a lock has
-- not been granted since its row was created, so every recorded lease of that name is a lost one.
CREATE OR REPLACE FUNCTION holdfast.pause_1(a_name text, now_us bigint, OUT remaining_us bigint,
  OUT scope text)
LANGUAGE plpgsql AS $pause$
BEGIN
  SELECT p.until_us - now_us, p.scope INTO remaining_us, scope
    FROM (SELECT paused_until_us, 'server' FROM holdfast.state WHERE id = 1
      UNION ALL SELECT ends_us, 'lock' FROM holdfast.long_lease WHERE lock = a_name
    ) p (until_us, scope)
    WHERE p.until_us > now_us ORDER BY p.until_us DESC LIMIT 1;
END $pause$;
