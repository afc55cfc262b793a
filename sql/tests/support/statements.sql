-- What docs/reference/sql.md is made of. `## title` begins a section, `= label` a case: the statements below it, up to an empty
-- line, are run one after another in one session. `!` instead of a label: preparation, not shown. Cases see what earlier
-- ones did; what a case leaves open is rolled back. `~ label` is a case whose clauses are accepted and have no effect.

!
CREATE TABLE item (id int PRIMARY KEY, name text NOT NULL, price numeric(10, 2), tags text[], made timestamptz DEFAULT now(), doc jsonb);
INSERT INTO item VALUES (1, 'nail', 0.05, '{iron}', now(), '{"a": 1}'), (2, 'board', 12.50, NULL, now(), NULL), (3, 'glue', NULL, NULL, now(), '[]');
CREATE TABLE sale (item_id int, quantity int, day date);
INSERT INTO sale VALUES (1, 100, '2024-01-01'), (1, 50, '2024-01-02'), (2, 3, '2024-01-02');
CREATE SEQUENCE counter;
CREATE VIEW priced AS SELECT id, name FROM item WHERE price IS NOT NULL;
CREATE ROLE clerk LOGIN;
CREATE EXTENSION citext;
CREATE EXTENSION hstore;
CREATE EXTENSION ltree;
CREATE EXTENSION vector;
CREATE EXTENSION earthdistance CASCADE;
CREATE EXTENSION postgis;
CREATE EXTENSION IF NOT EXISTS pg_trgm;

## Queries
= SELECT with expressions
SELECT id, upper(name), price * 2 AS twice FROM item WHERE id > 1;

= ORDER BY, LIMIT, OFFSET
SELECT name FROM item ORDER BY price DESC NULLS LAST, 1 LIMIT 2 OFFSET 1;

= FETCH FIRST … ROWS ONLY
SELECT id FROM item ORDER BY id FETCH FIRST 2 ROWS ONLY;

= FETCH FIRST … WITH TIES
SELECT id FROM item ORDER BY id FETCH FIRST 2 ROWS WITH TIES;

= DISTINCT
SELECT DISTINCT item_id FROM sale;

= DISTINCT ON
SELECT DISTINCT ON (item_id) item_id, quantity FROM sale ORDER BY item_id, quantity;

= INNER JOIN, USING, NATURAL
SELECT * FROM item JOIN sale ON item.id = sale.item_id;
SELECT * FROM sale a JOIN sale b USING (item_id);
SELECT * FROM sale a NATURAL JOIN sale b;

= LEFT, RIGHT and FULL JOIN
SELECT * FROM item LEFT JOIN sale ON id = item_id;
SELECT * FROM item RIGHT JOIN sale ON id = item_id;
SELECT * FROM item FULL JOIN sale ON id = item_id;

= CROSS JOIN
SELECT count(*) FROM item CROSS JOIN sale;

= LATERAL
SELECT id, s.quantity FROM item, LATERAL (SELECT quantity FROM sale WHERE item_id = id) s;

= GROUP BY, HAVING
SELECT item_id, sum(quantity) FROM sale GROUP BY item_id HAVING count(*) > 1;

= Aggregates with DISTINCT, FILTER and ORDER BY
SELECT count(DISTINCT item_id), sum(quantity) FILTER (WHERE quantity > 3), array_agg(quantity ORDER BY quantity) FROM sale;

= Ordered-set aggregates (WITHIN GROUP)
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY quantity) FROM sale;

= Hypothetical-set aggregates
SELECT rank(10) WITHIN GROUP (ORDER BY quantity) FROM sale;

= GROUPING SETS, CUBE, ROLLUP
SELECT item_id, day, sum(quantity) FROM sale GROUP BY ROLLUP (item_id, day);

= Window functions
SELECT item_id, row_number() OVER (PARTITION BY item_id ORDER BY day), sum(quantity) OVER w FROM sale WINDOW w AS (ORDER BY day);

= Window frames: ROWS, RANGE, GROUPS, EXCLUDE
SELECT sum(quantity) OVER (ORDER BY day ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM sale;
SELECT sum(quantity) OVER (ORDER BY day RANGE BETWEEN '7 days' PRECEDING AND CURRENT ROW) FROM sale;
SELECT sum(quantity) OVER (ORDER BY day GROUPS 1 PRECEDING EXCLUDE CURRENT ROW) FROM sale;

= UNION, INTERSECT, EXCEPT, with and without ALL
SELECT id FROM item UNION SELECT item_id FROM sale;
SELECT id FROM item INTERSECT ALL SELECT item_id FROM sale;
SELECT id FROM item EXCEPT SELECT item_id FROM sale;

= WITH
WITH big AS (SELECT * FROM sale WHERE quantity > 10) SELECT count(*) FROM big;

= WITH RECURSIVE
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5) SELECT sum(i) FROM n;

= SEARCH and CYCLE
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i % 3 + 1 FROM n) SEARCH DEPTH FIRST BY i SET place CYCLE i SET again USING path SELECT i FROM n ORDER BY place;

= A subquery without an alias
SELECT * FROM (SELECT 1);

= WITH that changes data
WITH gone AS (DELETE FROM sale WHERE quantity = -1 RETURNING *) SELECT count(*) FROM gone;

= Subqueries: scalar, IN, EXISTS, ANY, ALL, correlated
SELECT (SELECT max(quantity) FROM sale WHERE item_id = id) FROM item;
SELECT id FROM item WHERE id IN (SELECT item_id FROM sale) AND EXISTS (SELECT FROM sale WHERE item_id = id);
SELECT id FROM item WHERE id = ANY (SELECT item_id FROM sale) AND id <= ALL (SELECT item_id FROM sale);

= VALUES, TABLE
VALUES (1, 'a'), (2, 'b');
TABLE item;

= FOR UPDATE, FOR NO KEY UPDATE, FOR SHARE, FOR KEY SHARE, NOWAIT, SKIP LOCKED
SELECT * FROM item WHERE id = 1 FOR UPDATE;
SELECT * FROM item WHERE id = 1 FOR NO KEY UPDATE;
SELECT * FROM item WHERE id = 1 FOR SHARE NOWAIT;
SELECT * FROM item WHERE id = 1 FOR KEY SHARE;
SELECT * FROM item FOR UPDATE SKIP LOCKED;

= TABLESAMPLE
SELECT * FROM item TABLESAMPLE SYSTEM (10);

= SELECT INTO
SELECT id INTO copied FROM item;

= Functions in FROM, WITH ORDINALITY
SELECT * FROM generate_series(1, 3) AS n;
SELECT * FROM unnest(ARRAY['a', 'b']) WITH ORDINALITY;

## Expressions
= CASE, COALESCE, NULLIF, GREATEST, LEAST
SELECT CASE WHEN id > 1 THEN 'b' ELSE 'a' END, coalesce(price, 0), nullif(id, 1), greatest(1, 2), least(1, 2) FROM item;

= CAST and ::
SELECT CAST('1' AS int), '2024-02-29'::date, 1::text;

= LIKE, ILIKE, regular expressions
SELECT name LIKE 'n%', name ILIKE 'N%', name ~ '^n', name !~* 'X' FROM item;

= Ranges and multiranges
SELECT int4range(1, 5) && '[4,9]', daterange('2024-01-01', NULL) @> '2024-02-29'::date, '{[1,3),[7,9)}'::int4multirange * '{[2,8)}';

= SIMILAR TO
SELECT 'abc' SIMILAR TO 'a(b|c)*';

= BETWEEN, IN, IS DISTINCT FROM, IS TRUE
SELECT 1 BETWEEN 0 AND 2, 1 IN (1, 2), NULL IS DISTINCT FROM 1, true IS NOT FALSE;

= BETWEEN SYMMETRIC
SELECT 2 BETWEEN SYMMETRIC 3 AND 1, 2 NOT BETWEEN SYMMETRIC 1 AND 3;

= Named arguments
SELECT make_interval(days => 10, hours => 2);

= Row values
SELECT (1, 2) < (1, 3), ROW(1, 2) = ROW(1, 2);

= Arrays: ARRAY[], subscripts, ANY
SELECT ARRAY[1, 2, 3], (ARRAY[1, 2])[1], 2 = ANY (ARRAY[1, 2]), ARRAY(SELECT id FROM item);

= Array slices
SELECT (ARRAY[1, 2, 3])[1:2];

= JSON operators
SELECT doc -> 'a', doc ->> 'a', doc @> '{"a": 1}', doc #> '{a}', doc ? 'a' FROM item;

= JSON path
SELECT jsonb_path_query('{"a": 1}', '$.a');

= SQL/JSON
SELECT JSON_OBJECT('id': id), name IS JSON, JSON_VALUE(doc, '$.a' RETURNING int DEFAULT 0 ON EMPTY) FROM item;
SELECT * FROM JSON_TABLE('[{"a": 1}]', '$[*]' COLUMNS (n FOR ORDINALITY, a int));

= NORMALIZE, IS NORMALIZED
SELECT NORMALIZE(name, NFKC), name IS NORMALIZED FROM item;

= Infinite intervals
SELECT now() + interval 'infinity';

= EXTRACT, AT TIME ZONE, INTERVAL
SELECT extract(year FROM now()), now() AT TIME ZONE 'UTC', interval '1 day 2 hours';

= SUBSTRING, POSITION, TRIM, OVERLAY
SELECT substring('abc' FROM 2), position('b' IN 'abc'), trim(both ' ' FROM ' a '), overlay('abc' PLACING 'x' FROM 2);

= COLLATE
SELECT 'a' COLLATE "C" < 'B';

= Columns of the collation "C"
CREATE TABLE bytewise (text text COLLATE "C");

= Case under a collation
SELECT upper('é' COLLATE "C"), upper('i' COLLATE "tr-x-icu");

= COLLATE for the character classes of regular expressions
SELECT 'é' COLLATE "C" ~ '[[:alpha:]]';

= Columns of a language's collation
CREATE TABLE word (text text COLLATE "sv-x-icu" PRIMARY KEY);
SELECT text FROM word WHERE text = 'ö';

= Ordering by a language's collation
SELECT text FROM word ORDER BY text;

= CREATE, ALTER, DROP COLLATION, also nondeterministic
CREATE COLLATION blind (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
SELECT 'a' = 'A' COLLATE blind;
ALTER COLLATION blind RENAME TO caseless;
DROP COLLATION caseless;

= Collations with RULES
CREATE COLLATION tailored (provider = icu, locale = 'und', rules = '&a < z');

= Full-text search
SELECT to_tsvector('a fat cat') @@ websearch_to_tsquery('"fat cats" -dog');
SELECT ts_rank(to_tsvector(name), 'nail'), ts_headline(name, 'nail') FROM item;

= CREATE, ALTER, DROP TEXT SEARCH CONFIGURATION and DICTIONARY
CREATE TEXT SEARCH DICTIONARY stems (TEMPLATE = snowball, LANGUAGE = english);
CREATE TEXT SEARCH CONFIGURATION own (COPY = english);
ALTER TEXT SEARCH CONFIGURATION own ALTER MAPPING REPLACE english_stem WITH stems;
DROP TEXT SEARCH DICTIONARY stems CASCADE;

= Stop words and synonyms in the options of a dictionary
CREATE TEXT SEARCH DICTIONARY listed (TEMPLATE = synonym, SYNONYM_LIST = 'postgres pgsql, indices index*');

= Text search dictionaries that read files: ispell, synonym, thesaurus
CREATE TEXT SEARCH DICTIONARY same (TEMPLATE = synonym, SYNONYMS = synonym_sample);

## Changing data
= INSERT with VALUES, SELECT, DEFAULT
INSERT INTO item (id, name) VALUES (10, 'x'), (11, 'y');
INSERT INTO sale SELECT id, 1, '2024-03-01' FROM item WHERE id = 10;
INSERT INTO item (id, name, made) VALUES (12, 'z', DEFAULT);

= INSERT of parts of a column
CREATE TABLE parts (a int[], d jsonb);
INSERT INTO parts (a[1], a[2], d['key']) VALUES (1, 2, '3');

= INSERT … ON CONFLICT DO NOTHING, DO UPDATE
INSERT INTO item (id, name) VALUES (1, 'again') ON CONFLICT DO NOTHING;
INSERT INTO item (id, name) VALUES (1, 'nail') ON CONFLICT (id) DO UPDATE SET name = excluded.name WHERE item.name <> excluded.name;

= UPDATE, UPDATE … FROM
UPDATE item SET price = price + 1 WHERE id = 10;
UPDATE item SET price = s.quantity FROM sale s WHERE s.item_id = item.id AND item.id = 10;

= UPDATE with a row of columns
UPDATE item SET (name, price) = ('w', 2) WHERE id = 10;

= DELETE, DELETE … USING
DELETE FROM item WHERE id = 11;
DELETE FROM sale USING item WHERE sale.item_id = item.id AND item.id = 10;

= RETURNING
INSERT INTO item (id, name) VALUES (20, 'r') RETURNING id, name;
UPDATE item SET name = 's' WHERE id = 20 RETURNING *;
DELETE FROM item WHERE id = 20 RETURNING id;

= MERGE
MERGE INTO item USING (VALUES (1, 0.5), (30, 1)) AS new (id, price) ON item.id = new.id WHEN MATCHED THEN UPDATE SET price = new.price WHEN NOT MATCHED THEN INSERT (id, name) VALUES (new.id, 'merged');

= MERGE with NOT MATCHED BY SOURCE and RETURNING
MERGE INTO item USING sale ON id = item_id WHEN NOT MATCHED BY SOURCE AND id = 30 THEN UPDATE SET price = 0 RETURNING merge_action(), id;

= RETURNING OLD and NEW
UPDATE item SET price = price RETURNING old.price, new.price;

= TRUNCATE
TRUNCATE sale RESTART IDENTITY;

= COPY FROM STDIN and TO STDOUT, text, csv and binary
COPY item TO STDOUT;
COPY (SELECT id, name FROM item) TO STDOUT WITH (FORMAT csv, HEADER);
COPY item TO STDOUT WITH (FORMAT binary);
COPY sale FROM STDIN;

= COPY FROM with ON_ERROR, REJECT_LIMIT, LOG_VERBOSITY and DEFAULT
COPY sale FROM STDIN (ON_ERROR ignore, REJECT_LIMIT 10, LOG_VERBOSITY verbose, DEFAULT 'D');

= COPY TO a file on the server
COPY item TO '/dev/null';

= COPY from a file or with a program on the server
COPY item FROM '/tmp/item';

= Writing through views
UPDATE priced SET name = 'a' WHERE id = 1;

= MERGE into views
MERGE INTO priced USING sale ON id = item_id WHEN NOT MATCHED BY SOURCE AND id = 0 THEN DELETE;

= Views WITH CHECK OPTION
CREATE VIEW costly AS SELECT id, name, price FROM item WHERE price > 10 WITH CHECK OPTION;
INSERT INTO costly VALUES (31, 'gold', 1000);

## Transactions
= BEGIN, COMMIT, ROLLBACK
BEGIN;
INSERT INTO sale VALUES (1, 1, now()::date);
ROLLBACK;

= SAVEPOINT, ROLLBACK TO, RELEASE
BEGIN;
SAVEPOINT a;
ROLLBACK TO SAVEPOINT a;
RELEASE SAVEPOINT a;
COMMIT;

= READ COMMITTED
BEGIN ISOLATION LEVEL READ COMMITTED;
SELECT 1;
COMMIT;

= REPEATABLE READ
BEGIN ISOLATION LEVEL REPEATABLE READ;
SELECT 1;
COMMIT;

= SERIALIZABLE
BEGIN ISOLATION LEVEL SERIALIZABLE;
SELECT 1;
COMMIT;

= DEFERRABLE
BEGIN ISOLATION LEVEL SERIALIZABLE, READ ONLY, DEFERRABLE;
SELECT 1;
COMMIT;

= READ ONLY
BEGIN READ ONLY;
SELECT 1;
COMMIT;

= COMMIT AND CHAIN
BEGIN;
COMMIT AND CHAIN;
ROLLBACK;

= LOCK TABLE
BEGIN;
LOCK TABLE item IN SHARE MODE;
COMMIT;

= PREPARE TRANSACTION (two-phase commit)
BEGIN;
PREPARE TRANSACTION 'x';

= Advisory locks
SELECT pg_advisory_lock(1), pg_try_advisory_lock_shared(1, 2), pg_advisory_xact_lock(3);
SELECT locktype, objid, mode FROM pg_locks WHERE locktype = 'advisory';
SELECT pg_advisory_unlock_all();

## Tables
= CREATE TABLE with defaults, NOT NULL, CHECK, UNIQUE, PRIMARY KEY
CREATE TABLE t1 (a int PRIMARY KEY, b text NOT NULL DEFAULT 'x', c int CHECK (c > 0), UNIQUE (b, c));

= CREATE TABLE IF NOT EXISTS, LIKE
CREATE TABLE IF NOT EXISTS t1 (a int);
CREATE TABLE t2 (LIKE t1);

= CREATE TABLE (LIKE … INCLUDING ALL)
CREATE TABLE t2c (LIKE t1 INCLUDING ALL);

= CREATE TABLE AS
CREATE TABLE t3 AS SELECT id, name FROM item;

= serial, GENERATED … AS IDENTITY
CREATE TABLE t4 (a serial, b int GENERATED ALWAYS AS IDENTITY, c bigint GENERATED BY DEFAULT AS IDENTITY);

= Generated columns
CREATE TABLE t5 (a int, b int GENERATED ALWAYS AS (a * 2) STORED);

= Virtual generated columns, which are stored
CREATE TABLE t5v (a int, b int GENERATED ALWAYS AS (a * 2) VIRTUAL);

= INCLUDE in UNIQUE and PRIMARY KEY constraints
CREATE TABLE t5b (a int, b int, PRIMARY KEY (a) INCLUDE (b), UNIQUE (b) INCLUDE (a));

= FOREIGN KEY, actions, MATCH FULL
CREATE TABLE t6 (a int REFERENCES item (id), b int, FOREIGN KEY (b) REFERENCES item MATCH FULL ON DELETE CASCADE ON UPDATE SET NULL);
ALTER TABLE t6 ADD CONSTRAINT again FOREIGN KEY (b) REFERENCES item ON DELETE SET DEFAULT;
DROP TABLE t6;

= Deferrable foreign keys
CREATE TABLE t6 (a int REFERENCES item DEFERRABLE INITIALLY DEFERRED);

= EXCLUDE constraints
CREATE EXTENSION btree_gist;
CREATE TABLE t7 (a int, b int4range, EXCLUDE USING gist (a WITH =, b WITH &&));

= Keys WITHOUT OVERLAPS
CREATE TABLE periods (a int, b int4range, PRIMARY KEY (a, b WITHOUT OVERLAPS));

= Foreign keys with PERIOD
CREATE TABLE subperiods (a int, b int4range, FOREIGN KEY (a, PERIOD b) REFERENCES periods);

= Named NOT NULL constraints
CREATE TABLE named (a int CONSTRAINT required NOT NULL);
ALTER TABLE named DROP CONSTRAINT required;

= Deferrable constraints
CREATE TABLE t6b (a int UNIQUE DEFERRABLE);

= Temporary tables
CREATE TEMP TABLE t7 (a int);

~ UNLOGGED: every table and sequence is logged, though such a table is not published
CREATE UNLOGGED TABLE not_logged (a int);
ALTER TABLE not_logged SET LOGGED;
CREATE UNLOGGED SEQUENCE unlogged;

= Partitioned tables
CREATE TABLE ranged (a int) PARTITION BY RANGE (a);
CREATE TABLE ranged_1 PARTITION OF ranged FOR VALUES FROM (0) TO (10);
ALTER TABLE ranged DETACH PARTITION ranged_1;
ALTER TABLE ranged ATTACH PARTITION ranged_1 DEFAULT;

= Inheritance
CREATE TABLE heir (x int) INHERITS (t1);
ALTER TABLE heir NO INHERIT t1;

= ALTER TABLE: add, drop and rename columns
ALTER TABLE t1 ADD COLUMN d int DEFAULT 5;
ALTER TABLE t1 RENAME COLUMN d TO e;
ALTER TABLE t1 DROP COLUMN e;

= ALTER TABLE: type, default, NOT NULL
ALTER TABLE t1 ALTER COLUMN c TYPE bigint;
ALTER TABLE t1 ALTER COLUMN b SET DEFAULT 'y';
ALTER TABLE t1 ALTER COLUMN b DROP NOT NULL;

= ALTER TABLE: constraints
ALTER TABLE t1 ADD CONSTRAINT positive CHECK (a > 0);
ALTER TABLE t1 DROP CONSTRAINT positive;
ALTER TABLE t3 ADD PRIMARY KEY (id);

= ALTER TABLE: rename, owner
ALTER TABLE t2 RENAME TO t2b;
ALTER TABLE t2b OWNER TO clerk;

= DROP TABLE, CASCADE
DROP TABLE t2b;
DROP TABLE IF EXISTS nothing CASCADE;

= COMMENT ON
COMMENT ON TABLE item IS 'things';
COMMENT ON COLUMN item.name IS 'what it is called';

## Indexes
= CREATE INDEX, several columns, DESC, NULLS FIRST
CREATE INDEX item_name ON item (name, price DESC NULLS FIRST);

= CREATE UNIQUE INDEX
CREATE UNIQUE INDEX item_unique ON item (name, id);

= CREATE INDEX CONCURRENTLY
CREATE INDEX CONCURRENTLY item_price ON item (price);

= Index on an expression
CREATE INDEX item_upper ON item (upper(name));

= Partial index
CREATE INDEX item_cheap ON item (price) WHERE price < 1;

= INCLUDE
CREATE INDEX item_cover ON item (name) INCLUDE (price);

= USING gin: arrays, jsonb, and trigrams of text
CREATE INDEX item_tags ON item USING gin (tags);
CREATE INDEX item_doc ON item USING gin (doc jsonb_path_ops);
SELECT id FROM item WHERE tags @> '{iron}' AND doc @> '{"a": 1}';

= USING hash, brin
CREATE INDEX item_hash ON item USING hash (name);
CREATE INDEX item_brin ON item USING brin (id);

= USING gist
CREATE INDEX item_gist ON item USING gist (to_tsvector('english', name));

= USING hnsw and ivfflat, which build the same vector index
CREATE EXTENSION IF NOT EXISTS vector;
CREATE TABLE embedded (tenant int, v vector(3));
CREATE INDEX embedded_hnsw ON embedded USING hnsw (tenant, v vector_cosine_ops);
CREATE INDEX embedded_ivfflat ON embedded USING ivfflat (v vector_l2_ops) WITH (lists = 10);

~ Storage parameters of hnsw
ALTER INDEX embedded_hnsw SET (m = 24, ef_construction = 100);

= USING spgist
CREATE INDEX item_spgist ON item USING spgist (name);

= DROP INDEX, ALTER INDEX … RENAME
ALTER INDEX item_name RENAME TO item_name_price;
DROP INDEX item_name_price;

= REINDEX of secondary indexes; the tables stay locked until the transaction ends
REINDEX TABLE item;

= REINDEX CONCURRENTLY
REINDEX INDEX CONCURRENTLY item_price;

= DROP INDEX CONCURRENTLY
DROP INDEX CONCURRENTLY item_price;

## Tuning hints
~ Storage parameters of tables and materialized views
CREATE TABLE tuned (a int, b text) WITH (fillfactor = 70, toast_tuple_target = 256, parallel_workers = 2, user_catalog_table = false);
ALTER TABLE tuned SET (vacuum_truncate = off, toast.log_autovacuum_min_duration = 0), RESET (fillfactor);

= Storage parameters of automatic ANALYZE
ALTER TABLE tuned SET (autovacuum_enabled = off, autovacuum_analyze_threshold = 500, autovacuum_analyze_scale_factor = 0.02);

~ Storage parameters of indexes
CREATE INDEX tuned_a ON tuned (a) WITH (fillfactor = 70);
ALTER INDEX tuned_a SET (deduplicate_items = off);
CREATE INDEX ON tuned USING brin (a) WITH (pages_per_range = 8, autosummarize = true);
CREATE INDEX ON tuned USING gin (b gin_trgm_ops) WITH (fastupdate = off, gin_pending_list_limit = 64);

= Statistics target of a column: the pages that ANALYZE reads
ALTER TABLE tuned ALTER a SET STATISTICS 1000;

= Extended statistics: distinct combinations, dependencies, common values, expressions
CREATE STATISTICS tuned_pairs (ndistinct, dependencies, mcv) ON a, lower(b) FROM tuned;
ALTER STATISTICS tuned_pairs SET STATISTICS 50;

~ Storage and compression of a column
ALTER TABLE tuned ALTER b SET STORAGE EXTERNAL, ALTER b SET COMPRESSION lz4;
CREATE TABLE tuned_too (LIKE tuned INCLUDING STATISTICS INCLUDING STORAGE INCLUDING COMPRESSION);

~ The default tablespace, which is the only one
CREATE INDEX ON tuned (b) TABLESPACE pg_default;

~ A column list in ANALYZE: all columns are sampled
ANALYZE tuned (a);

~ VERBOSE in ANALYZE, VACUUM and REINDEX
ANALYZE VERBOSE tuned;
REINDEX (VERBOSE) TABLE tuned;

~ FREEZE in COPY
COPY tuned FROM STDIN (FREEZE);

= BUFFERS in EXPLAIN: pages read by tier, and round trips
EXPLAIN (ANALYZE, BUFFERS) SELECT * FROM tuned;

= SERIALIZE and SUMMARY in EXPLAIN
EXPLAIN (ANALYZE, SERIALIZE binary) SELECT * FROM tuned;
EXPLAIN (SUMMARY) SELECT * FROM tuned;

~ WAL, SETTINGS and MEMORY in EXPLAIN
EXPLAIN (ANALYZE, WAL, SETTINGS, MEMORY) SELECT * FROM tuned;

## Other objects
= Views
CREATE VIEW cheap AS SELECT * FROM item WHERE price < 1;
CREATE OR REPLACE VIEW cheap AS SELECT * FROM item WHERE price < 2;
DROP VIEW cheap;

= Materialized views
CREATE MATERIALIZED VIEW m AS SELECT item_id, sum(quantity) FROM sale GROUP BY item_id;
CREATE UNIQUE INDEX ON m (item_id);
REFRESH MATERIALIZED VIEW CONCURRENTLY m;
DROP MATERIALIZED VIEW m;

= Sequences
CREATE SEQUENCE s INCREMENT BY 5 START 10;
SELECT nextval('s'), currval('s'), setval('s', 100);
ALTER SEQUENCE s RESTART;
DROP SEQUENCE s;

= CREATE SCHEMA with objects in it
CREATE SCHEMA shop CREATE TABLE thing (a int) CREATE VIEW things AS SELECT a FROM thing;

= Schemas
CREATE SCHEMA app;
CREATE TABLE app.t (a int);
DROP SCHEMA app CASCADE;

= Databases
CREATE DATABASE other;
CREATE DATABASE copied TEMPLATE other;
DROP DATABASE copied;
DROP DATABASE other;

= Roles and passwords
CREATE ROLE writer LOGIN PASSWORD 'secret';
ALTER ROLE writer NOLOGIN;
ALTER ROLE writer IN DATABASE postgres SET work_mem = '8MB';
ALTER ROLE ALL RESET work_mem;
GRANT writer TO clerk;
DROP ROLE writer;

= Memberships WITH INHERIT, SET and ADMIN
CREATE ROLE keeper;
GRANT keeper TO clerk WITH INHERIT FALSE, SET TRUE, ADMIN TRUE;
REVOKE SET OPTION FOR keeper FROM clerk;
DROP ROLE keeper;

= The privilege MAINTAIN, and pg_maintain
GRANT MAINTAIN ON item TO clerk;
GRANT pg_maintain TO clerk;

= GRANT, REVOKE on parameters
GRANT SET, ALTER SYSTEM ON PARAMETER log_statement TO clerk;
REVOKE ALL ON PARAMETER log_statement FROM clerk;

= GRANT, REVOKE on tables, columns, sequences, schemas and databases
GRANT SELECT, INSERT ON item TO clerk WITH GRANT OPTION;
GRANT SELECT (id) ON item TO clerk;
GRANT USAGE ON ALL SEQUENCES IN SCHEMA public TO clerk;
GRANT USAGE, CREATE ON SCHEMA public TO clerk;
REVOKE ALL ON item FROM clerk CASCADE;

= ALTER DEFAULT PRIVILEGES
ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO clerk;
ALTER DEFAULT PRIVILEGES IN SCHEMA public REVOKE SELECT ON TABLES FROM clerk;

= REASSIGN OWNED, DROP OWNED
REASSIGN OWNED BY clerk TO CURRENT_USER;
DROP OWNED BY clerk;

= Row-level security
ALTER TABLE item ENABLE ROW LEVEL SECURITY;
CREATE POLICY positive ON item AS RESTRICTIVE FOR UPDATE TO CURRENT_USER USING (id > 0) WITH CHECK (id IN (SELECT 1));

= Functions and procedures
CREATE FUNCTION f() RETURNS int LANGUAGE sql AS 'SELECT 1';
CREATE FUNCTION cheaper(than numeric DEFAULT 1) RETURNS SETOF item LANGUAGE sql STABLE AS 'SELECT * FROM item WHERE price < than';
SELECT f(), name FROM cheaper(than => 20);
CREATE PROCEDURE sell(item int, OUT sold int) BEGIN ATOMIC INSERT INTO sale VALUES (item, 1) RETURNING quantity; END;
CALL sell(1, NULL);
DROP ROUTINE cheaper, sell;

= CREATE AGGREGATE, CREATE OPERATOR, CREATE CAST
CREATE AGGREGATE product(int) (SFUNC = int4mul, STYPE = int, INITCOND = '1');
CREATE OPERATOR ** (LEFTARG = int, RIGHTARG = int, FUNCTION = int4mul);
CREATE CAST (bigint AS boolean) WITH INOUT;
SELECT product(id ** 2), 1::bigint::boolean FROM item;

= ALTER OPERATOR … SET
CREATE OPERATOR === (LEFTARG = int, RIGHTARG = int, FUNCTION = int4eq);
ALTER OPERATOR === (int, int) SET (RESTRICT = eqsel, JOIN = NONE);

= Functions in C
CREATE FUNCTION g() RETURNS int LANGUAGE c AS 'library', 'g';

= PL/pgSQL: DO blocks, variables, control structures and exception handlers
DO $$ BEGIN CREATE TABLE item (id int); EXCEPTION WHEN duplicate_table THEN NULL; END $$;
DO $$ DECLARE r item%ROWTYPE; BEGIN FOR r IN SELECT * FROM item LOOP CONTINUE WHEN r.id > 0; RAISE NOTICE '%', r; END LOOP; END $$;

= PL/pgSQL: functions, sets, cursors and EXECUTE
CREATE FUNCTION upto(n int) RETURNS SETOF int LANGUAGE plpgsql AS $$ BEGIN RETURN QUERY EXECUTE 'SELECT generate_series(1, $1)' USING n; END $$;
DO $$ DECLARE c CURSOR FOR SELECT upto(3); n int; BEGIN OPEN c; FETCH c INTO n; ASSERT n = 1; END $$;
DROP FUNCTION upto;

= PL/pgSQL: COMMIT and ROLLBACK in procedures and DO blocks
DO $$ BEGIN FOR i IN 1..2 LOOP COMMIT; END LOOP; END $$;

= PL/pgSQL: cursors for EXPLAIN and SHOW
DO $$ DECLARE c refcursor; BEGIN OPEN c FOR EXPLAIN SELECT 1; END $$;

= Triggers
CREATE TRIGGER t BEFORE UPDATE OF id ON item FOR EACH ROW WHEN (new.id > 0) EXECUTE FUNCTION suppress_redundant_updates_trigger();
ALTER TABLE item DISABLE TRIGGER ALL;

= Event triggers
CREATE FUNCTION on_ddl() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE EVENT TRIGGER e ON ddl_command_end WHEN TAG IN ('CREATE TABLE') EXECUTE FUNCTION on_ddl();
DROP EVENT TRIGGER e;

= Publications; REPLICA IDENTITY
CREATE PUBLICATION p FOR TABLE item (id) WHERE (id > 0) WITH (publish = 'insert');
ALTER TABLE item REPLICA IDENTITY FULL;
DROP PUBLICATION p;

= Enumerated types
CREATE TYPE mood AS ENUM ('sad', 'happy');
ALTER TYPE mood ADD VALUE IF NOT EXISTS 'fine' BEFORE 'happy';
ALTER TYPE mood RENAME VALUE 'sad' TO 'blue';
CREATE TABLE feeling (m mood DEFAULT 'fine', before mood[], CHECK (m > 'blue'));
SELECT enum_range(m) FROM feeling WHERE m = 'happy' ORDER BY m;
COMMENT ON TYPE mood IS 'of people';
DROP TYPE mood CASCADE;

= Composite types
CREATE TYPE pair AS (a int, b int);
CREATE TABLE paired (p pair, others pair[]);
UPDATE paired SET p.a = (p).b, others[1].b = 2;
ALTER TYPE pair ADD ATTRIBUTE c text, DROP ATTRIBUTE b;
CREATE TABLE typed OF pair (a PRIMARY KEY);
GRANT USAGE ON TYPE pair TO PUBLIC;

= User-defined ranges
CREATE TYPE floatrange AS RANGE (SUBTYPE = float8);
SELECT floatrange(1, 2.5) && '[2,3)', floatmultirange();

= Domains
CREATE DOMAIN positive AS int DEFAULT 1 NOT NULL CHECK (VALUE > 0);
CREATE TABLE counted (n positive);
ALTER DOMAIN positive ADD CONSTRAINT small CHECK (VALUE < 1000);
SELECT 5::positive;
DROP DOMAIN positive CASCADE;

= Extensions: btree_gin, btree_gist, pg_cron, pg_trgm, pgcrypto, plpgsql, unaccent, uuid-ossp
CREATE EXTENSION IF NOT EXISTS "uuid-ossp" WITH SCHEMA public;
SELECT public.uuid_generate_v4();
DROP EXTENSION "uuid-ossp";
CREATE EXTENSION pg_cron;
DROP EXTENSION pg_cron;

= Types of the extensions citext, hstore and ltree
SELECT 'A'::citext = 'a', 'a=>1, b=>NULL'::hstore -> 'a', 'a.b'::ltree ~ '*.b';

= XML and XPath
SELECT xmlelement(NAME item, xmlattributes(id), name), xpath('/a/@b', '<a b="1"/>') FROM item;
SELECT * FROM XMLTABLE('/a/b' PASSING '<a><b>1</b></a>' COLUMNS n int PATH '.');

= Tables as XML
SELECT table_to_xml('item', true, false, ''), query_to_xml('SELECT id FROM item', true, false, '');

= XML schemas of tables
SELECT table_to_xmlschema('item', true, false, '');

= The extensions intarray and tablefunc
CREATE EXTENSION intarray;
SELECT sort('{2,1}') | 3, '{1,2}' @@ '1&!3'::query_int;
CREATE EXTENSION tablefunc;
SELECT * FROM crosstab('SELECT item_id, day, quantity FROM sale ORDER BY 1, 2') AS t (item int, first int, second int);

= Large objects, and the extension lo
SELECT lo_from_bytea(4711, 'abc');
GRANT SELECT ON LARGE OBJECT 4711 TO PUBLIC;
SELECT lo_get(4711), lo_unlink(4711);
CREATE EXTENSION lo;

= The extension bloom
CREATE EXTENSION bloom;
CREATE TABLE signed (a int, b text);
CREATE INDEX ON signed USING bloom (a, b) WITH (length = 80, col1 = 2);

= The extension amcheck. Its arguments that choose the depth of a check have no effect
CREATE EXTENSION amcheck; CREATE TABLE verified (a int PRIMARY KEY);
SELECT bt_index_check('verified_pkey', heapallindexed => true);

= The extension pgrowlocks
CREATE EXTENSION pgrowlocks; CREATE TABLE contended (a int);
SELECT locked_row, modes, pids FROM pgrowlocks('contended');

= The extension tsm_system_rows
CREATE EXTENSION tsm_system_rows; CREATE TABLE population (a int);
SELECT * FROM population TABLESAMPLE system_rows (10);

= Geometric types
SELECT point '(1,2)' <-> lseg '[(0,0),(4,0)]', box '(0,0),(2,2)' && '(1,1),(3,3)', polygon(circle '<(0,0),1>') @> point '(0,0)';

= The extensions cube and earthdistance
SELECT '(1,2),(3,4)'::cube @> '(2,3)', earth_distance(ll_to_earth(48, 11), ll_to_earth(52, 13));

= The most used functions of PostGIS
SELECT ST_DWithin('POINT(11.5 48.1)'::geography, ST_Point(11.6, 48.1, 4326), 10000), ST_AsText('POINT(1 2)'::geometry(Point));

= Hypothetical indexes (`hypopg`), and the index advisor
CREATE EXTENSION hypopg; CREATE TABLE wished (a int); SELECT * FROM hypopg_create_index('CREATE INDEX ON wished (a)');
SELECT definition, gain_ms FROM alluvium_missing_indexes;

= Types of the extension vector
SELECT '[1,2]'::vector <-> '[4,6]', '[1,2]'::halfvec <=> '[2,1]', '{1:2}/5'::sparsevec <#> '{1:3}/5', B'10' <~> B'11';

= Extensions in SQL, from stored files
SELECT alluvium_store_extension_file('mine.control', 'default_version = 1');
SELECT alluvium_store_extension_file('mine--1.sql', 'CREATE TABLE of_mine (a int)');
CREATE EXTENSION mine;
ALTER EXTENSION mine DROP TABLE of_mine;

= Any other extension
CREATE EXTENSION postgis_raster;

## Sessions and tools
= PREPARE, EXECUTE, DEALLOCATE
PREPARE p (int) AS SELECT $1 + 1;
EXECUTE p (1);
DEALLOCATE p;

= DECLARE, FETCH, CLOSE
BEGIN;
DECLARE c CURSOR FOR SELECT id FROM item;
FETCH 2 FROM c;
CLOSE c;
COMMIT;

= MOVE
BEGIN;
DECLARE c CURSOR FOR SELECT id FROM item;
MOVE 1 FROM c;
COMMIT;

= Scrollable cursors
BEGIN;
DECLARE c SCROLL CURSOR FOR SELECT id FROM item;
COMMIT;

= Cursors WITH HOLD
BEGIN;
DECLARE c CURSOR WITH HOLD FOR SELECT id FROM item;
COMMIT;
CLOSE c;

= WHERE CURRENT OF
BEGIN;
DECLARE c CURSOR FOR SELECT id FROM item;
FETCH 1 FROM c;
DELETE FROM item WHERE CURRENT OF c;
ROLLBACK;

= SET, SET LOCAL, SHOW, RESET
SET statement_timeout = '5s';
SHOW statement_timeout;
RESET statement_timeout;
SHOW ALL;

= SET ROLE, SET SESSION AUTHORIZATION
SET ROLE clerk;
RESET ROLE;
SET SESSION AUTHORIZATION clerk;
RESET SESSION AUTHORIZATION;

= DISCARD
DISCARD ALL;

= EXPLAIN, EXPLAIN ANALYZE
EXPLAIN SELECT * FROM item WHERE id = 1;
EXPLAIN (ANALYZE, COSTS off) SELECT * FROM item;
EXPLAIN (GENERIC_PLAN) SELECT * FROM item WHERE id = $1;

= EXPLAIN (FORMAT json, xml, yaml)
EXPLAIN (FORMAT json) SELECT * FROM item;
EXPLAIN (FORMAT xml) SELECT * FROM item;
EXPLAIN (FORMAT yaml) SELECT * FROM item;

= ANALYZE, VACUUM ANALYZE, SKIP_LOCKED
ANALYZE (SKIP_LOCKED) item, sale;
VACUUM ANALYZE item;

= VACUUM of a table with a vector index
VACUUM embedded;

= VACUUM FULL
VACUUM FULL item;

~ VACUUM and its other options
VACUUM (BUFFER_USAGE_LIMIT '1MB', PROCESS_MAIN off, SKIP_DATABASE_STATS) item;
VACUUM (ONLY_DATABASE_STATS);
VACUUM (FREEZE, DISABLE_PAGE_SKIPPING, INDEX_CLEANUP off, PROCESS_TOAST, TRUNCATE, PARALLEL 2) item;

= CLUSTER
CREATE INDEX item_order ON item (price);
CLUSTER item USING item_order;

= CHECKPOINT
CHECKPOINT;

= LISTEN, NOTIFY, UNLISTEN, pg_notify()
LISTEN channel;
NOTIFY channel, 'payload';
SELECT pg_notify('channel', 'payload');
UNLISTEN channel;

= pg_catalog and information_schema
SELECT relname FROM pg_catalog.pg_class WHERE relname = 'item';
SELECT column_name FROM information_schema.columns WHERE table_name = 'item';
