-- The statements of the superuser, in the notation of script.rs. tests/coverage.rs fails if a kind of statement is missing.
--
-- An entry runs in a transaction that is rolled back. ALONE marks one that runs outside of a transaction, and leaves the schema as it was.
-- REFUSED marks one that the server under test does not support. `{table}`, `{view}` and `{relation}` stand for each of their kind.
-- ONLINE marks a schema change that also runs as on a large table, and under EXPLAIN.

-- Queries and changes of rows.
SELECT * FROM {relation}
SELECT FROM {relation} WHERE false
SELECT count(*) FROM {relation} WHERE a = 1 AND b > 0
SELECT to_jsonb(r), r::text FROM {relation} r
SELECT * FROM {table} FOR UPDATE
SELECT * FROM plain WHERE span && span(4, 9) AND list @> ARRAY[3]::checked[] ORDER BY pair
SELECT DISTINCT pair, list, span FROM plain
SELECT * FROM plain p JOIN plain q ON p.pair = q.pair
SET LOCAL alluvium.columnar = force; SELECT a, count(*) FROM {relation} GROUP BY a
SET LOCAL enable_seqscan = off; SELECT id FROM plain WHERE b = 1 AND a + 1 = 2
SELECT defaulted(1)
SELECT defaulted()
SELECT returned(1)
SELECT * FROM atomic_rows()
SELECT seeded(a) FROM plain
INSERT INTO {table} (id, a) VALUES (7, 1)
INSERT INTO {table} (id, a, b) VALUES (7, 1, 1)
INSERT INTO {view} (id, a) VALUES (7, 1)
INSERT INTO ruled_table VALUES (1, 1, 1)
INSERT INTO plain (id, a) VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET a = 2
INSERT INTO plain (id, a) VALUES (1, 1) ON CONFLICT DO NOTHING
UPDATE {table} SET a = 3; SET CONSTRAINTS ALL IMMEDIATE
UPDATE {table} SET b = 1 WHERE false
UPDATE {view} SET a = 3
UPDATE plain SET id = id + 10 WHERE id > 1
UPDATE parted SET id = 70 WHERE id = 1
DELETE FROM {table} WHERE id > 1
DELETE FROM {view} WHERE id = 1
MERGE INTO {table} t USING (VALUES (1), (7)) s (id) ON t.id = s.id WHEN MATCHED THEN UPDATE SET a = 3 WHEN NOT MATCHED THEN INSERT (id, a) VALUES (7, 1)
TRUNCATE {table} RESTART IDENTITY CASCADE
COPY {table} (id, a) FROM STDIN
COPY {table} (id, a) FROM 'store://row' ON POSTGRES COPY {table} (id, a) FROM STDIN
SELECT alluvium_skip_files('plain', '{}'); COPY plain (id, a) FROM 'store://row' (NEW_FILES) ON POSTGRES COPY plain (id, a) FROM STDIN
COPY plain TO '/dev/null'
COPY plain TO '/dev/null' (FORMAT binary)
COPY (TABLE {relation}) TO 'store://out' (FORMAT parquet) ON POSTGRES TABLE {relation}
CALL work()
DO $$ DECLARE r plain;s plain.b%TYPE;BEGIN SELECT * INTO r FROM plain;END $$

-- Statements that bind or plan, and do not execute.
EXPLAIN (VERBOSE) SELECT * FROM {relation} WHERE a = 1
EXPLAIN (VERBOSE) INSERT INTO {relation} (id, a) VALUES (7, 1)
EXPLAIN UPDATE {relation} SET a = 3
EXPLAIN DELETE FROM {relation}
EXPLAIN SELECT defaulted(), returned(1), seeded(1) FROM atomic_rows()
EXPLAIN (ANALYZE) SELECT * FROM {view}
PREPARE query AS SELECT *, defaulted(), returned(1) FROM {relation}; DEALLOCATE query
PREPARE change AS INSERT INTO {relation} (id, a) VALUES (7, 1); DEALLOCATE ALL
PREPARE run (int) AS SELECT * FROM plain WHERE id = $1; EXECUTE run (1); DEALLOCATE run
DECLARE unread CURSOR FOR SELECT * FROM {relation}; CLOSE unread
DECLARE one CURSOR FOR SELECT * FROM plain; FETCH one; MOVE one; CLOSE ALL
LOCK {table}
LOCK {view} IN ACCESS SHARE MODE

-- The session.
SAVEPOINT s; ROLLBACK TO s; RELEASE s
ALONE BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT FROM plain; COMMIT; BEGIN; ROLLBACK
SET LOCAL row_security = off; SHOW ALL; RESET row_security; SELECT * FROM plain
SET LOCAL session_replication_role = replica; DELETE FROM child
SET LOCAL ROLE pg_read_all_data; SELECT FROM app.parted
ALONE LISTEN channel; NOTIFY channel; UNLISTEN channel
ALONE DISCARD PLANS; DISCARD TEMP; DISCARD SEQUENCES
CHECKPOINT
ALONE ALTER SYSTEM RESET work_mem
REFUSED CREATE RULE silent AS ON DELETE TO plain DO INSTEAD NOTHING

-- Maintenance.
ANALYZE
ANALYZE {table}
ANALYZE stored (a)
ALONE VACUUM (ANALYZE) plain, parted, stored, embedded
ALONE VACUUM (FULL) plain, parted, stored, embedded
ONLINE REINDEX INDEX by_expression
REINDEX TABLE plain; REINDEX TABLE stored; REINDEX TABLE embedded
ALONE REINDEX SCHEMA app
ALONE REINDEX DATABASE wired
ALONE REINDEX TABLE CONCURRENTLY parted; REINDEX INDEX CONCURRENTLY by_predicate
ONLINE CLUSTER plain USING by_expression
REFRESH MATERIALIZED VIEW stored
REFRESH MATERIALIZED VIEW CONCURRENTLY stored
REFRESH MATERIALIZED VIEW stored WITH NO DATA
SELECT * FROM alluvium_check() ON POSTGRES
CREATE EXTENSION amcheck SCHEMA public; SELECT public.bt_index_check('by_expression', true); DROP EXTENSION amcheck
SELECT * FROM alluvium_vector_recall('by_vector') ON POSTGRES
SELECT * FROM hypopg_create_index('CREATE INDEX ON plain (a)'); EXPLAIN SELECT FROM plain WHERE a = 1; SELECT hypopg_reset()
    ON POSTGRES EXPLAIN SELECT FROM plain WHERE a = 1

-- The text of definitions, as a dump reads it. The other functions and all system views come from the catalog.
SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef
SELECT pg_get_expr(conbin, conrelid) FROM pg_constraint
SELECT pg_get_expr(indexprs, indrelid), pg_get_expr(indpred, indrelid) FROM pg_index
SELECT pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid) FROM pg_policy
SELECT pg_get_expr(relpartbound, oid) FROM pg_class
SELECT pg_get_expr(partexprs, partrelid) FROM pg_partitioned_table
SELECT pg_get_expr(prqual, prrelid) FROM pg_publication_rel
SELECT pg_get_expr(typdefaultbin, 0) FROM pg_type
SELECT pg_get_expr(proargdefaults, 0) FROM pg_proc WHERE pronamespace = 'app'::regnamespace

-- New objects over the owner's.
CREATE TABLE made (LIKE {relation} INCLUDING ALL)
CREATE TABLE made () INHERITS (plain)
CREATE TABLE made () INHERITS (ancestor, heir)
CREATE TABLE made PARTITION OF parted FOR VALUES FROM (100) TO (200)
CREATE TABLE made PARTITION OF listed DEFAULT
CREATE TABLE made PARTITION OF spanned DEFAULT
CREATE TABLE made OF shape
CREATE TABLE made (id int REFERENCES plain, r ruled, p plain, v computed)
CREATE TABLE made AS TABLE {relation} WITH NO DATA
CREATE TEMP TABLE made AS TABLE {view}
CREATE VIEW made AS SELECT *, defaulted(), returned(1) FROM {relation}
CREATE OR REPLACE VIEW guarded AS SELECT id, a, b FROM plain
CREATE MATERIALIZED VIEW made AS TABLE {view} WITH NO DATA
ONLINE CREATE INDEX ON {table} (a)
ONLINE CREATE UNIQUE INDEX ON plain (id, generated, pair)
ALONE CREATE INDEX CONCURRENTLY made ON plain (a); DROP INDEX CONCURRENTLY made
CREATE STATISTICS made ON a, b FROM {table}
CREATE SEQUENCE made OWNED BY plain.a
CREATE SCHEMA made CREATE VIEW inside AS TABLE app.computed
CREATE TYPE made AS (p plain, r ruled)
CREATE TYPE made AS RANGE (SUBTYPE = ruled)
CREATE DOMAIN made AS ruled CHECK (VALUE > 0)
CREATE FUNCTION made() RETURNS bigint RETURN (SELECT count(*) + defaulted() + returned(1) FROM {relation})
CREATE FUNCTION made() RETURNS void LANGUAGE sql AS 'INSERT INTO {table} (id, a) VALUES (7, 1)'
CREATE OR REPLACE FUNCTION defaulted(x int DEFAULT 2) RETURNS int RETURN x
CREATE OR REPLACE FUNCTION returned(x int) RETURNS int RETURN x
CREATE AGGREGATE made(int) (SFUNC = kept, STYPE = pair)
CREATE OPERATOR <#> (RIGHTARG = int, FUNCTION = returned)
CREATE CAST (nest AS int) WITH INOUT
CREATE TRIGGER made AFTER INSERT ON {table} FOR EACH ROW EXECUTE FUNCTION fired()
CREATE POLICY made ON {table} USING (a IN (SELECT a FROM layered))
CREATE COLLATION made FROM "C"
CREATE EXTENSION hstore SCHEMA app; ALTER EXTENSION hstore UPDATE; ALTER EXTENSION hstore SET SCHEMA public; DROP EXTENSION hstore
CREATE EXTENSION hstore; ALTER EXTENSION hstore ADD TABLE {table}; ALTER EXTENSION hstore DROP TABLE {table}
SELECT alluvium_store_extension_file('own.control', 'default_version = 1'); SELECT alluvium_store_extension_file('own--1.sql', 'CREATE TABLE of_own (a int)'); CREATE EXTENSION own SCHEMA app ON POSTGRES CREATE TABLE app.of_own (a int)
CREATE EXTENSION earthdistance SCHEMA app CASCADE
CREATE TEXT SEARCH CONFIGURATION made (COPY = english); ALTER TEXT SEARCH CONFIGURATION made DROP MAPPING FOR word
CREATE FUNCTION made() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM FROM pg_event_trigger_ddl_commands();END';
    CREATE EVENT TRIGGER made ON ddl_command_end EXECUTE FUNCTION made(); ALTER EVENT TRIGGER made ENABLE ALWAYS; ALTER TABLE plain ADD made int
CREATE FUNCTION made() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN PERFORM FROM pg_event_trigger_dropped_objects();END';
    CREATE EVENT TRIGGER made ON sql_drop EXECUTE FUNCTION made(); DROP TABLE plain CASCADE
ALONE CREATE DATABASE wired_copy TEMPLATE wired; DROP DATABASE wired_copy

-- Changes of relations.
ALTER TABLE {relation} RENAME TO made
ALTER TABLE {relation} RENAME a TO made
ALTER TABLE {relation} SET SCHEMA public
ALTER TABLE {relation} OWNER TO postgres
ALTER TABLE {table} RENAME CONSTRAINT rule TO made
ALTER TABLE {table} ADD made int
ALTER TABLE {table} ADD made int DEFAULT 1 NOT NULL
ONLINE ALTER TABLE {table} ADD made float8 DEFAULT random()
ONLINE ALTER TABLE {table} ADD made int GENERATED ALWAYS AS (a + 1) STORED
ONLINE ALTER TABLE plain ADD made ruled
ALTER TABLE {table} DROP b CASCADE
ALTER TABLE {table} DROP a CASCADE
ONLINE ALTER TABLE {table} ALTER b TYPE bigint
ONLINE ALTER TABLE {table} ALTER a TYPE int USING a + 0
ONLINE ALTER TABLE plain ALTER serial TYPE bigint
ONLINE ALTER TABLE plain ALTER typed TYPE int
ONLINE ALTER TABLE plain ALTER added TYPE bigint
ALTER TABLE {relation} ALTER b SET DEFAULT 1
ALTER TABLE {relation} ALTER b DROP DEFAULT
ONLINE ALTER TABLE {table} ALTER id SET NOT NULL
ONLINE ALTER TABLE plain ALTER generated SET EXPRESSION AS (a + 2) ON POSTGRES ALTER TABLE plain ALTER generated TYPE bigint
ALTER TABLE plain ALTER generated DROP EXPRESSION
ALTER TABLE plain ALTER a ADD GENERATED ALWAYS AS IDENTITY
ALTER TABLE plain ALTER serial SET GENERATED ALWAYS RESTART
ALTER TABLE plain ALTER serial DROP IDENTITY
ALTER TABLE plain ALTER a SET STATISTICS 10, ALTER a SET (n_distinct = 2), ALTER list SET STORAGE MAIN, ALTER list SET COMPRESSION pglz
ALTER INDEX by_expression ALTER 1 SET STATISTICS 10
ALTER INDEX by_expression RENAME TO made
ONLINE ALTER TABLE {table} ADD CHECK (a > 0)
ONLINE ALTER TABLE {table} ADD UNIQUE (id, a)
ONLINE ALTER TABLE {table} ADD FOREIGN KEY (a) REFERENCES plain
ONLINE ALTER TABLE {table} ADD PRIMARY KEY (id)
ALTER TABLE plain DROP CONSTRAINT plain_pkey CASCADE
ALTER TABLE plain VALIDATE CONSTRAINT unproved
ALTER TABLE child ALTER CONSTRAINT child_a_fkey DEFERRABLE
ALTER TABLE plain ALTER CONSTRAINT plain_a_not_null NO INHERIT, ALTER CONSTRAINT plain_a_not_null INHERIT
ALTER TABLE {table} DROP CONSTRAINT rule
ALTER TABLE plain SET (fillfactor = 50), SET TABLESPACE pg_default, SET ACCESS METHOD heap, CLUSTER ON by_pair
REFUSED ALTER TABLE ALL IN TABLESPACE pg_default OWNED BY wired_owner SET TABLESPACE pg_default
ALTER TABLE heir SET UNLOGGED; ALTER TABLE heir SET LOGGED
ALTER TABLE plain FORCE ROW LEVEL SECURITY; SELECT * FROM computed
ALTER TABLE {table} REPLICA IDENTITY FULL
ALTER TABLE plain REPLICA IDENTITY USING INDEX plain_pkey
ALTER TABLE {table} DISABLE TRIGGER ALL
ALTER TABLE heir NO INHERIT ancestor; ALTER TABLE heir INHERIT ancestor
ALTER TABLE shaped NOT OF; ALTER TABLE shaped OF shape
ALTER TABLE parted DETACH PARTITION part
ALTER TABLE parted DETACH PARTITION part; ALTER TABLE parted ATTACH PARTITION part FOR VALUES FROM (0) TO (55)
ALTER TABLE listed DETACH PARTITION listed_part; ALTER TABLE listed ATTACH PARTITION listed_part DEFAULT
ALTER VIEW computed SET (check_option = local)
ALTER SEQUENCE counter RESTART
REFUSED ALTER TABLE plain DISABLE RULE echo
REFUSED ALTER TABLE plain OPTIONS (ADD x 'y')
REFUSED ALTER TABLE plain ALTER a OPTIONS (ADD x 'y')
REFUSED ALTER INDEX by_expression DEPENDS ON EXTENSION plpgsql

-- Changes of types, routines and other objects.
ALTER TYPE mood ADD VALUE 'made'
ALTER TYPE mood RENAME VALUE 'tense' TO 'made'
ALTER TYPE pair RENAME ATTRIBUTE x TO made
ALTER TYPE pair ADD ATTRIBUTE made int
ALTER TYPE nest ADD ATTRIBUTE made int
ALTER TYPE shape ADD ATTRIBUTE made int CASCADE
ALTER TYPE shape ALTER ATTRIBUTE a TYPE bigint CASCADE
ALTER TYPE shape DROP ATTRIBUTE b CASCADE
ALTER TABLE row_type ADD made int
ALTER TYPE pair RENAME TO made
ALTER TYPE span OWNER TO postgres
REFUSED ALTER TYPE pair SET (STORAGE = plain)
ALTER DOMAIN checked RENAME TO made
ALTER DOMAIN checked SET SCHEMA public
ALTER DOMAIN ruled SET DEFAULT 2
ALTER DOMAIN ruled SET NOT NULL
ALTER DOMAIN ruled ADD CHECK (VALUE > 0)
ALTER DOMAIN ruled VALIDATE CONSTRAINT unproved
ALTER DOMAIN ruled RENAME CONSTRAINT rule TO made
ALTER DOMAIN ruled DROP CONSTRAINT rule
ALTER FUNCTION defaulted STABLE; ALTER FUNCTION returned SET work_mem = '1MB'; ALTER PROCEDURE work SECURITY DEFINER
ALTER FUNCTION defaulted RENAME TO made; ALTER FUNCTION returned OWNER TO postgres; ALTER FUNCTION atomic_rows SET SCHEMA public
ALTER FUNCTION stable_trip RENAME TO made
REFUSED ALTER FUNCTION returned DEPENDS ON EXTENSION plpgsql
ALTER OPERATOR = (pair, pair) SET (RESTRICT = NONE)
ALTER STATISTICS of_several SET STATISTICS 10; ALTER STATISTICS of_several RENAME TO made; ALTER STATISTICS made OWNER TO postgres
ALTER POLICY reading ON plain TO postgres; ALTER POLICY writing ON plain RENAME TO made
ALTER TRIGGER before_row ON plain RENAME TO made
CREATE COLLATION made FROM "C"; ALTER COLLATION made REFRESH VERSION
ALTER SCHEMA app OWNER TO postgres
ALTER DATABASE wired SET work_mem = '1MB'
COMMENT ON COLUMN {relation}.a IS 'text'
COMMENT ON CONSTRAINT rule ON plain IS 'text'; COMMENT ON FUNCTION defaulted IS 'text'; COMMENT ON POLICY reading ON plain IS 'text'

-- Roles and privileges.
CREATE ROLE wired_other; ALTER ROLE wired_other NOLOGIN; GRANT wired_owner TO wired_other; DROP ROLE wired_other
CREATE ROLE wired_other ADMIN wired_owner; GRANT wired_other TO postgres GRANTED BY wired_owner; REVOKE wired_other FROM wired_owner CASCADE
ALTER DEFAULT PRIVILEGES GRANT SELECT ON LARGE OBJECTS TO wired_owner; SELECT lo_create(0)
GRANT ALL ON ALL TABLES IN SCHEMA app TO PUBLIC; GRANT SELECT (a) ON plain TO PUBLIC; REVOKE ALL ON ALL ROUTINES IN SCHEMA app FROM PUBLIC
GRANT USAGE ON TYPE plain TO PUBLIC
ALTER DEFAULT PRIVILEGES FOR ROLE wired_owner GRANT SELECT ON TABLES TO PUBLIC
REASSIGN OWNED BY wired_owner TO postgres
DROP OWNED BY wired_owner CASCADE

-- Logical replication. The workers of subscriptions are among the background tasks.
CREATE PUBLICATION made FOR ALL TABLES; SELECT * FROM pg_publication_tables
CREATE PUBLICATION made FOR TABLE {table} WHERE (id > 0)
CREATE PUBLICATION made FOR TABLE plain WITH (publish_generated_columns = stored); SELECT * FROM pg_get_publication_tables('made', 'filtered')
COMMENT ON PUBLICATION filtered IS 'alluvium_options: { "postgres_encoding": "UTF8" }'
ALTER PUBLICATION filtered ADD TABLE child
ALTER PUBLICATION filtered SET TABLE plain WHERE (id > 1)
ALTER PUBLICATION filtered SET (publish = 'insert', publish_via_partition_root = true)
CREATE SUBSCRIPTION made CONNECTION 'host=localhost' PUBLICATION filtered WITH (connect = false, slot_name = NONE);
    ALTER SUBSCRIPTION made CONNECTION 'host=127.0.0.1'; ALTER SUBSCRIPTION made ADD PUBLICATION other WITH (refresh = false);
    ALTER SUBSCRIPTION made SET (disable_on_error = true); ALTER SUBSCRIPTION made SKIP (lsn = NONE); ALTER SUBSCRIPTION made DISABLE

-- Drops, which follow the dependencies of definitions.
DROP TABLE {table} CASCADE
DROP TABLE part
DROP VIEW {view} CASCADE
DROP MATERIALIZED VIEW stored
DROP INDEX by_expression, by_predicate, parted_index, by_vector
DROP STATISTICS of_expression; DROP POLICY reading ON plain; DROP TRIGGER before_row ON plain; DROP PUBLICATION filtered
DROP INDEX by_pair; DROP DOMAIN checked_list, checked_pair CASCADE; DROP TYPE span CASCADE
DROP DOMAIN ruled CASCADE
DROP TYPE pair CASCADE
DROP FUNCTION trip CASCADE
DROP ROUTINE defaulted, returned, work, seeded
DROP SCHEMA app CASCADE
