-- Objects and activity that give a value to the columns of the system relations. See `columns.rs`.
-- A semicolon at the end of a line ends a request. `$SOURCE` is a connection string for the database `source` of the same server.

-- Roles, databases and settings
CREATE ROLE reader;
CREATE USER member PASSWORD 'secret' VALID UNTIL '2100-01-01';
GRANT reader TO member, postgres WITH ADMIN OPTION;
ALTER ROLE member SET work_mem = '8MB';
ALTER ROLE member IN DATABASE postgres SET work_mem = '9MB';
ALTER ROLE member SET alluvium.budget_cpu_weight = 200;
COMMENT ON ROLE reader IS 'a shared comment';
CREATE DATABASE localized TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'de';
GRANT CONNECT ON DATABASE localized TO reader;
ALTER SYSTEM SET work_mem = '5MB';
GRANT SET ON PARAMETER work_mem TO reader;
GRANT USAGE ON LANGUAGE plpgsql TO reader;
ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT SELECT ON TABLES TO reader;
CREATE EXTENSION pg_stat_statements;

-- Types
CREATE TYPE mood AS ENUM ('calm');
GRANT USAGE ON TYPE mood TO reader;
CREATE TYPE shape AS (label varchar(9) COLLATE "C", amount numeric(5, 2), span interval day to second(2));
CREATE TYPE words AS RANGE (subtype = text, collation = "C");
CREATE TYPE floats AS RANGE (subtype = float8, subtype_diff = float8mi);
CREATE DOMAIN small AS int NOT NULL DEFAULT 1 CHECK (VALUE < 9);
CREATE DOMAIN label AS varchar(9) COLLATE "C";
CREATE DOMAIN span AS interval day to second(2);
CREATE DOMAIN numbers AS int[];
CREATE COLLATION german (provider = icu, locale = 'de');

-- Tables, constraints and indexes
CREATE TABLE t (
    id serial PRIMARY KEY, m mood, s small, tags text[] COMPRESSION pglz, next int GENERATED ALWAYS AS (id + 1) STORED,
    number int GENERATED ALWAYS AS IDENTITY (CYCLE), label varchar(9) COLLATE "C", span interval day to second(2), gone int
) WITH (fillfactor = 90, autovacuum_enabled = false, toast.autovacuum_enabled = false);
INSERT INTO t (s, tags) SELECT n % 3, ARRAY['a', (n % 2)::text] FROM generate_series(1, 30) n;
ALTER TABLE t DROP gone, ADD added int DEFAULT 1, ALTER s SET STATISTICS 10, ALTER s SET (n_distinct = 3);
COMMENT ON COLUMN t.id IS 'a comment';
GRANT SELECT (id) ON t TO reader;
CREATE UNIQUE INDEX numbered ON t (number) NULLS NOT DISTINCT;
CREATE INDEX partial ON t ((id + 1) DESC) WHERE s > 0;
ALTER TABLE t REPLICA IDENTITY USING INDEX numbered, CLUSTER ON numbered, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
CREATE POLICY everything ON t TO reader USING (true) WITH CHECK (true);
CREATE TABLE typed OF shape (UNIQUE (label));
CREATE TABLE periods (id int4range, during daterange, PRIMARY KEY (id, during WITHOUT OVERLAPS));
CREATE TABLE whole (id int REFERENCES t ON DELETE SET NULL (id) DEFERRABLE INITIALLY DEFERRED, s int) PARTITION BY LIST ((id + 1));
CREATE TABLE part PARTITION OF whole DEFAULT;
INSERT INTO whole SELECT id, s FROM t;
SELECT lo_from_bytea(1, repeat('x', 3000)::bytea);
GRANT SELECT ON LARGE OBJECT 1 TO reader;

-- Routines, views and triggers
CREATE FUNCTION plus(a int, b int DEFAULT 1, OUT total int) IMMUTABLE STRICT LEAKPROOF SECURITY DEFINER SET work_mem = '1MB' RETURN a + b;
GRANT EXECUTE ON FUNCTION plus TO reader;
CREATE FUNCTION uses(VARIADIC int[]) RETURNS SETOF bigint BEGIN ATOMIC SELECT plus(id) + nextval('t_id_seq') FROM t; END;
CREATE FUNCTION finish(int, int) RETURNS int RETURN $1;
CREATE AGGREGATE total(int) (
    sfunc = plus, stype = int, sspace = 4, initcond = '0', finalfunc = finish, finalfunc_extra, combinefunc = plus, sortop = >,
    msfunc = plus, minvfunc = plus, mstype = int, msspace = 4, minitcond = '0', mfinalfunc = finish, mfinalfunc_extra
);
CREATE FUNCTION same(int, int) RETURNS bool IMMUTABLE RETURN $1 = $2;
CREATE OPERATOR === (
    function = same, leftarg = int, rightarg = int, commutator = ===, negator = !==, restrict = eqsel, join = eqjoinsel, hashes, merges
);
ALTER TABLE t ADD CHECK (plus(id) > 0) NO INHERIT;
CREATE VIEW v AS SELECT plus(id) FROM t;
CREATE MATERIALIZED VIEW kept AS TABLE v;
CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
CREATE TRIGGER changed BEFORE UPDATE OF s ON whole FOR EACH ROW WHEN (NEW.s > 0) EXECUTE FUNCTION pass('argument');
CREATE TRIGGER compared AFTER UPDATE ON t REFERENCING OLD TABLE AS earlier NEW TABLE AS later EXECUTE FUNCTION pass();
CREATE CONSTRAINT TRIGGER late AFTER DELETE ON t FROM typed INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION pass();
CREATE FUNCTION notice() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN END';
CREATE EVENT TRIGGER dropped ON sql_drop WHEN TAG IN ('DROP VIEW') EXECUTE FUNCTION notice();
CREATE EVENT TRIGGER entered ON login EXECUTE FUNCTION notice();

-- Extensions
SELECT alluvium_store_extension_file('mine.control', E'default_version = 1\nrequires = plpgsql\nschema = public');
SELECT alluvium_store_extension_file('mine--1.sql', $$
    CREATE TABLE of_mine (a int); GRANT SELECT (a) ON of_mine TO reader; SELECT pg_extension_config_dump('of_mine', 'WHERE a > 0') $$);
CREATE EXTENSION mine;

-- Statistics
CREATE STATISTICS together ON id, s, (s + 1), (id + 2), (tags || 'b'::text) FROM t;
ALTER STATISTICS together SET STATISTICS 50;
CREATE STATISTICS inherited ON id, s FROM whole;
ANALYZE t, whole;
CREATE TABLE busy AS SELECT n AS id, n AS a FROM generate_series(1, 5000) n;
CREATE UNIQUE INDEX busy_key ON busy (id);
ALTER TABLE busy ADD PRIMARY KEY USING INDEX busy_key;
CREATE TABLE replanned AS TABLE busy;
ANALYZE replanned;
SELECT id FROM replanned WHERE a = 7;
CREATE INDEX ON replanned (a);
CREATE INDEX ON replanned (a);
SELECT id FROM replanned WHERE a = 7;

-- The state of this session
PREPARE prepared(int) AS SELECT id FROM t WHERE id = $1;
EXECUTE prepared(1);
DECLARE held CURSOR WITH HOLD FOR SELECT 1;
SELECT pg_advisory_lock(1);

-- The other sessions stop in this function, because this session keeps the lock.
CREATE FUNCTION pause(n int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS
    'BEGIN IF n = 5000 THEN PERFORM pg_advisory_lock(1); END IF; RETURN n; END';
CREATE TABLE indexed AS TABLE busy;
CREATE TABLE rewritten AS TABLE busy;
ANALYZE indexed, rewritten;
CREATE TABLE sampled (id int, a int) PARTITION BY LIST (id);
CREATE TABLE sampled_part PARTITION OF sampled DEFAULT;
INSERT INTO sampled VALUES (5000, 1);
CREATE STATISTICS sampled_first ON id, a FROM sampled;
CREATE STATISTICS sampled_second ON (pause(id)) FROM sampled;

-- Replication. One subscription runs, one fails at its first change, and one stays in its initial copy.
CREATE PUBLICATION filtered FOR TABLE t (id, number) WHERE (number > 0) WITH (publish_via_partition_root);
CREATE SCHEMA published;
CREATE PUBLICATION of_schema FOR TABLES IN SCHEMA published WITH (postgres_encoding = 'LATIN1');
CREATE PUBLICATION of_all FOR ALL TABLES WITH (publish = 'insert');
CREATE TABLE sent (id int PRIMARY KEY);
CREATE SUBSCRIPTION running CONNECTION '$SOURCE' PUBLICATION sent WITH (binary, run_as_owner, failover, ddl_role = postgres);
CREATE TABLE refused (id int PRIMARY KEY);
INSERT INTO refused VALUES (1);
CREATE SUBSCRIPTION failing CONNECTION '$SOURCE' PUBLICATION refused WITH (copy_data = false, disable_on_error);
CREATE TABLE copied (id int CHECK (pause(id) > 0));
CREATE SUBSCRIPTION copying CONNECTION '$SOURCE' PUBLICATION copied;
