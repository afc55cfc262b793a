\set VERBOSITY terse
SELECT pg_advisory_lock(5), pg_advisory_lock(5), pg_advisory_lock_shared(-1), pg_try_advisory_lock(1, 2);
SELECT locktype, classid, objid, objsubid, mode, granted, pid = pg_backend_pid() AS mine
  FROM pg_locks WHERE locktype = 'advisory' ORDER BY objsubid, classid, objid;
SELECT pg_advisory_unlock(5), pg_advisory_unlock(5), pg_advisory_unlock(5), pg_advisory_unlock_shared(1, 2);
BEGIN;
SELECT pg_advisory_xact_lock(7), pg_advisory_xact_lock_shared(8);
LOCK TABLE customers IN SHARE ROW EXCLUSIVE MODE;
SELECT locktype, relation::regclass, objid, mode FROM pg_locks
  WHERE locktype = 'advisory' OR relation = 'customers'::regclass ORDER BY 1, 2, 3;
COMMIT;
SELECT pg_advisory_unlock_all();
SELECT count(*) FROM pg_locks WHERE locktype = 'advisory';
SELECT pg_blocking_pids(pg_backend_pid()), wait_event_type FROM pg_stat_activity WHERE pid = pg_backend_pid();
