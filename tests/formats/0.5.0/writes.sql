-- Writes through the stored definitions. A wrong outcome is an error.
CREATE FUNCTION pg_temp.refused(statement text, state text) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    EXECUTE statement;
    RAISE 'accepted: %', statement;
EXCEPTION WHEN OTHERS THEN
    IF sqlstate <> state THEN RAISE; END IF;
END $$;
SELECT pg_temp.refused(statement, state) FROM (VALUES
    ($$INSERT INTO item (id, code) VALUES (500, 'CODE1')$$, '23505'),
    ($$INSERT INTO long (key) VALUES (repeat('k', 4000))$$, '23505'),
    ($$INSERT INTO unkeyed VALUES (7)$$, '23505'),
    ($$INSERT INTO rekeyed VALUES (7)$$, '23505'),
    ($$INSERT INTO event VALUES ('2026-05-01', 'c')$$, '23505'),
    ($$INSERT INTO sale (item) VALUES (500)$$, '23503'),
    ($$INSERT INTO sale (quantity) VALUES (0)$$, '23514'),
    ($$INSERT INTO sale (quantity) VALUES (100)$$, '23514'),
    ($$INSERT INTO small_sale (quantity) VALUES (10)$$, '44000'),
    ($$INSERT INTO booking VALUES (1, '[2026-01-07,2026-01-09)')$$, '23P01')) AS cases (statement, state);

DO $$
DECLARE added sale;
BEGIN
    INSERT INTO sale (item, quantity) VALUES (3, 11) RETURNING * INTO added;
    ASSERT added.id > 3 AND added.ticket < 90 AND added.twice = 22 AND added.remark = 'large', added::text;
    DELETE FROM item WHERE id = 2;
    ASSERT NOT EXISTS (SELECT FROM sale WHERE item = 2), 'the foreign key cascades';
    ALTER TABLE item ADD extra int DEFAULT 5;
    ASSERT (SELECT count(*) FROM ddl) = 4, 'the event trigger fires';
    CREATE TABLE fresh AS SELECT generate_series(1, 2000) AS n;
    ASSERT has_table_privilege('staff', 'fresh', 'SELECT'), 'default privileges apply';
    ASSERT (SELECT count(*) = count(DISTINCT oid) FROM pg_class), 'new OIDs are unused';
    INSERT INTO published VALUES (3, 'after the upgrade');
    PERFORM lo_put(4711, 0, 'new');
END $$;
UPDATE item SET id = id + 1000, name = name || ' moved', tags = '{t2}', embedding = ARRAY[id * 10, 1, 2] WHERE id BETWEEN 50 AND 55;
INSERT INTO unkeyed VALUES (52);
UPDATE unkeyed SET n = n + 100 WHERE n > 45;
UPDATE long SET body = 'short now';
REFRESH MATERIALIZED VIEW CONCURRENTLY prices;
DROP TABLE loaded;
ANALYZE item;
-- The slot is read here and not among the questions, because a restore invalidates it.
DO $$
DECLARE changes text[] := ARRAY(
    SELECT substr(data, 25) FROM pg_logical_slot_get_changes('reader', NULL, NULL) WHERE data LIKE 'table public.published%');
BEGIN
    ASSERT changes = ARRAY[
        'INSERT: id[integer]:1 body[text]:''in a layer''', 'UPDATE: id[integer]:1 body[text]:''in the log''',
        'INSERT: id[integer]:2 body[text]:null', 'DELETE: id[integer]:1', 'INSERT: id[integer]:3 body[text]:''after the upgrade'''], changes::text;
END $$;
CREATE TABLE loaded AS SELECT 1 AS n;
\connect -reuse-previous=on "dbname=postgres options='-c alluvium.branch=trial'"
UPDATE counter SET n = n + 1;
\connect -reuse-previous=on "dbname=postgres options='-c alluvium.branch=masked'"
UPDATE note SET body = body || ', and changed';
