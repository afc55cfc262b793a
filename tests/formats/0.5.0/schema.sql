-- Every kind of type, index and catalog object. This part ends up in layers.
SET client_min_messages = error;
CREATE EXTENSION bloom; CREATE EXTENSION btree_gin; CREATE EXTENSION btree_gist; CREATE EXTENSION citext; CREATE EXTENSION cube;
CREATE EXTENSION earthdistance; CREATE EXTENSION fuzzystrmatch; CREATE EXTENSION hstore; CREATE EXTENSION hypopg;
CREATE EXTENSION intarray; CREATE EXTENSION lo; CREATE EXTENSION ltree; CREATE EXTENSION moddatetime; CREATE EXTENSION pgcrypto;
CREATE EXTENSION pg_cron; CREATE EXTENSION pg_trgm; CREATE EXTENSION pg_stat_statements; CREATE EXTENSION tablefunc;
CREATE EXTENSION unaccent; CREATE EXTENSION "uuid-ossp"; CREATE EXTENSION vector; CREATE EXTENSION postgis;

CREATE TABLE note (body text);
INSERT INTO note VALUES ('at the restore point');
CREATE TABLE counter (id int PRIMARY KEY, n int);
INSERT INTO counter VALUES (1, 0);
CREATE PROCEDURE count_to(last int) LANGUAGE plpgsql AS $$
BEGIN
    FOR i IN 1..last LOOP UPDATE counter SET n = i; COMMIT; END LOOP;
END $$;

-- Catalog records and values hold the OIDs of built-in objects, so those must keep their meaning.
CREATE VIEW built_in AS
    SELECT 'f' AS class, oid, proname || ' ' || proargtypes::text AS name FROM pg_proc WHERE oid < 16384
    UNION ALL SELECT 't', oid, typname FROM pg_type WHERE oid < 16384
    UNION ALL SELECT 'o', oid, concat_ws(' ', oprname, oprleft, oprright) FROM pg_operator WHERE oid < 16384
    UNION ALL SELECT 'r', oid, relname FROM pg_class WHERE oid < 16384
    UNION ALL SELECT 'p', oid, opcname FROM pg_opclass WHERE oid < 16384
    UNION ALL SELECT 'c', oid, collname FROM pg_collation WHERE oid < 16384
    UNION ALL SELECT 's', oid, cfgname FROM pg_ts_config WHERE oid < 16384
    UNION ALL SELECT 'd', oid, dictname FROM pg_ts_dict WHERE oid < 16384
    UNION ALL SELECT 'l', oid, lanname FROM pg_language
    UNION ALL SELECT 'a', oid, rolname FROM pg_authid WHERE oid < 16384;
CREATE TABLE built_in_then AS SELECT class, array_agg(oid || ' ' || name ORDER BY oid) AS objects FROM built_in GROUP BY class;

-- Types: a table for each, with a value, an array of it, and an index if the type has an order.
CREATE TYPE mood AS ENUM ('sad', 'glad');
ALTER TYPE mood ADD VALUE 'calm' BEFORE 'glad';
CREATE TYPE pair AS (a int, gone int, b text);
ALTER TYPE pair DROP ATTRIBUTE gone;
CREATE TYPE span AS RANGE (SUBTYPE = float8);
CREATE DOMAIN positive AS int DEFAULT 1 NOT NULL CHECK (VALUE > 0);
CREATE COLLATION caseless (PROVIDER = icu, LOCALE = 'und-u-ks-level2', DETERMINISTIC = false);
CREATE TEXT SEARCH DICTIONARY stems (TEMPLATE = snowball, LANGUAGE = english);
CREATE TEXT SEARCH CONFIGURATION plain_english (COPY = english);
ALTER TEXT SEARCH CONFIGURATION plain_english ALTER MAPPING FOR word WITH unaccent, stems;
CREATE SCHEMA sample;
CREATE TABLE samples (type text PRIMARY KEY, input text);
INSERT INTO samples VALUES
    ('bool', 't'), ('bytea', '\x00ff10'), ('"char"', 'x'), ('name', 'a name'), ('int2', '-5'), ('int4', '70000'), ('int8', '-9000000000'),
    ('float4', '1.5'), ('float8', '-2.25e100'), ('numeric', '123456789.000123'), ('money', '12.34'), ('text', 'täxt'), ('char(5)', 'ab'),
    ('varchar(9)', 'varying'), ('date', '2026-11-20'), ('time', '13:14:15.161718'), ('timetz', '13:14:15+02'),
    ('timestamp', '1999-12-31 23:59:59.999999'), ('timestamptz', '2026-11-20 13:00+02'), ('interval', '1 year 2 months 3 days 04:05:06.7'),
    ('uuid', 'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11'), ('json', '{"a": [1, null]}'), ('jsonb', '{"b": [true, "x"], "a": 1.50}'),
    ('jsonpath', '$.a[*] ? (@ > 1)'), ('xml', '<a b="1">c</a>'), ('inet', '192.0.2.5/24'), ('cidr', '2001:db8::/32'),
    ('macaddr', '08:00:2b:01:02:03'), ('macaddr8', '08:00:2b:01:02:03:04:05'), ('bit(4)', '1010'), ('varbit', '101'),
    ('oid', '4000000000'), ('tid', '(7,3)'), ('xid', '12'), ('xid8', '5000000000'), ('cid', '3'), ('int2vector', '1 2'), ('oidvector', '23 25'),
    ('pg_lsn', '16/B374D848'), ('pg_snapshot', '10:20:14,15'), ('txid_snapshot', '10:20:14'), ('refcursor', 'portal'),
    ('regproc', 'now'), ('regprocedure', 'abs(integer)'), ('regoper', '||/'), ('regoperator', '+(integer,integer)'), ('regclass', 'note'),
    ('regtype', 'mood'), ('regnamespace', 'sample'), ('regrole', 'postgres'), ('regconfig', 'german'), ('regdictionary', 'simple'),
    ('int4range', '[1,5)'), ('int8range', '(,9]'), ('numrange', '(1.5,2.5]'), ('tsrange', '[2026-01-01,)'), ('tstzrange', 'empty'),
    ('daterange', '[2026-01-01,2026-02-01)'), ('int4multirange', '{[1,3),[5,7)}'), ('int8multirange', '{}'), ('nummultirange', '{[1.5,2]}'),
    ('tsmultirange', '{[2026-01-01,)}'), ('tstzmultirange', '{(,2026-01-01 00:00+00)}'), ('datemultirange', '{[2026-01-01,2026-02-01)}'),
    ('tsvector', 'cat:1A,3 dog:2'), ('tsquery', 'cat:A & !dog <-> ra:*'), ('point', '(1.5,2)'), ('lseg', '[(0,0),(1,1)]'), ('line', '{1,-1,0}'),
    ('path', '[(0,0),(1,1),(2,0)]'), ('box', '(2,2),(0,0)'), ('polygon', '((0,0),(1,1),(2,0))'), ('circle', '<(1,1),2>'),
    ('citext', 'MiXed'), ('hstore', 'a=>1, b=>NULL'), ('cube', '(1,2),(3,4)'), ('ltree', 'a.b.c'), ('lquery', 'a.*{1,2}.c'),
    ('ltxtquery', 'a & !b'), ('query_int', '1 & (2 | 3)'), ('vector', '[1,2.5,3]'), ('halfvec', '[1,2.5]'), ('sparsevec', '{1:2,4:1.5}/5'),
    ('mood', 'calm'), ('pair', '(1,x)'), ('span', '[1.5,2.5)'), ('span_multirange', '{[1,2)}'), ('positive', '7'), ('note', '(row)');
DO $$
DECLARE s samples;
BEGIN
    FOR s IN SELECT * FROM samples LOOP
        EXECUTE format('CREATE TABLE sample.%I AS SELECT %L::%s AS one, ARRAY[%2$L::%3$s] AS many', s.type, s.input, s.type);
        BEGIN
            EXECUTE format('CREATE INDEX ON sample.%I (one DESC)', s.type);
        EXCEPTION WHEN undefined_object OR feature_not_supported THEN NULL;
        END;
    END LOOP;
END $$;

-- Indexes of every kind, over a table of several pages.
CREATE TABLE item (
    id int PRIMARY KEY, name text, word text COLLATE "de-x-icu", code text COLLATE caseless, price numeric, tags text[], numbers int[], doc jsonb,
    words tsvector, during int4range, place point, area box, address inet, path ltree, pairs hstore, corner cube, embedding vector(3));
INSERT INTO item SELECT n, 'item ' || n, (ARRAY['Äpfel', 'Zucker', 'apfel'])[n % 3 + 1], 'Code' || n, n * 0.25, ARRAY['t' || n % 5], ARRAY[n % 7, 9],
        jsonb_build_object('k', n % 4), to_tsvector('plain_english', CASE n % 2 WHEN 0 THEN 'running cafés' ELSE 'sleeping dogs' END),
        int4range(n, n + 3), point(n, n % 9), box(point(n, 0), point(n + 1, 1)), inet '10.0.0.0' + n, ('top.n' || n % 6)::ltree,
        hstore('h', (n % 3)::text), cube(ARRAY[n, n % 5]), ARRAY[n, n % 7, 1]
    FROM generate_series(1, 100) n;
CREATE UNIQUE INDEX ON item (name) INCLUDE (price);
CREATE INDEX ON item (word, id DESC NULLS LAST);
CREATE UNIQUE INDEX ON item (code);
CREATE INDEX ON item (upper(name)) WHERE price > 5;
CREATE INDEX ON item USING hash (price);
CREATE INDEX ON item USING brin (address);
CREATE INDEX ON item USING bloom (id, name);
CREATE INDEX ON item USING gin (tags);
CREATE INDEX ON item USING gin (numbers gin__int_ops);
CREATE INDEX ON item USING gin (doc);
CREATE INDEX ON item USING gin (doc jsonb_path_ops);
CREATE INDEX ON item USING gin (words);
CREATE INDEX ON item USING gin (name gin_trgm_ops);
CREATE INDEX ON item USING gin (pairs);
CREATE INDEX ON item USING gist (during);
CREATE INDEX ON item USING gist (place);
CREATE INDEX ON item USING gist (address inet_ops);
CREATE INDEX ON item USING gist (path);
CREATE INDEX ON item USING gist (corner);
CREATE INDEX ON item USING spgist (area);
CREATE INDEX ON item USING hnsw (embedding vector_l2_ops);
CREATE INDEX ON item USING ivfflat ((embedding::halfvec(3)) halfvec_cosine_ops);
CREATE STATISTICS item_pairs (ndistinct, dependencies, mcv) ON word, (id % 3) FROM item;
ANALYZE item;
-- Enough vectors for several cells.
CREATE TABLE grid AS SELECT ARRAY[n % 30, n / 30]::vector(2) AS v FROM generate_series(0, 899) n;
CREATE INDEX ON grid USING hnsw (v vector_l2_ops);

-- Long values and keys, columns that came and went, and freed pages.
CREATE TABLE long (key text PRIMARY KEY, gone int, body text);
INSERT INTO long VALUES (repeat('k', 4000), 1, (SELECT string_agg(md5(n::text), '') FROM generate_series(1, 300) n)), ('short', 2, repeat('ab', 50000));
ALTER TABLE long DROP gone, ADD later text DEFAULT 'before';
CREATE TABLE dropped AS SELECT generate_series(1, 1000) AS n;
DROP TABLE dropped;

-- Tables whose rows are not stored by their primary key: it was dropped, or added USING INDEX.
CREATE TABLE unkeyed (secret int PRIMARY KEY, n int UNIQUE);
INSERT INTO unkeyed SELECT 1000 - n, n FROM generate_series(1, 50) n;
ALTER TABLE unkeyed DROP secret;
INSERT INTO unkeyed VALUES (51);
CREATE TABLE unkeyed_sample AS SELECT n FROM unkeyed TABLESAMPLE BERNOULLI (50) REPEATABLE (1);
CREATE TABLE rekeyed AS SELECT generate_series(1, 50) AS n;
CREATE UNIQUE INDEX rekeyed_key ON rekeyed (n);
ALTER TABLE rekeyed ADD PRIMARY KEY USING INDEX rekeyed_key;

-- Constraints, sequences and triggers.
CREATE SEQUENCE down START 100 INCREMENT -5 MINVALUE -100000 MAXVALUE 1000 CYCLE;
CREATE TABLE sale (
    id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, ticket int DEFAULT nextval('down') UNIQUE DEFERRABLE, item int REFERENCES item ON DELETE CASCADE,
    quantity positive CONSTRAINT few CHECK (quantity < 100), twice int GENERATED ALWAYS AS (quantity * 2) STORED, seller name DEFAULT current_user,
    remark text) WITH (fillfactor = 70);
CREATE TABLE booking (room int, during daterange, EXCLUDE USING gist (room WITH =, during WITH &&));
INSERT INTO booking VALUES (1, '[2026-01-01,2026-01-08)');
CREATE FUNCTION remark() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN new.remark := tg_argv[0]; RETURN new; END $$;
CREATE TRIGGER large BEFORE INSERT ON sale FOR EACH ROW WHEN (new.quantity > 9) EXECUTE FUNCTION remark('large');
CREATE TABLE ddl (tag text);
CREATE FUNCTION log_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$ BEGIN INSERT INTO public.ddl VALUES (tg_tag); END $$;
CREATE EVENT TRIGGER altered ON ddl_command_end WHEN TAG IN ('ALTER TABLE') EXECUTE FUNCTION log_ddl();
INSERT INTO sale (item, quantity) VALUES (1, 2), (2, 20);

-- Partitions and inheritance.
CREATE TABLE event (day date, kind text, PRIMARY KEY (day, kind)) PARTITION BY RANGE (day);
CREATE TABLE event_old PARTITION OF event FOR VALUES FROM (MINVALUE) TO ('2026-01-01') PARTITION BY LIST (kind);
CREATE TABLE event_old_a PARTITION OF event_old FOR VALUES IN ('a', 'b');
CREATE TABLE event_rest PARTITION OF event DEFAULT PARTITION BY HASH (kind);
CREATE TABLE event_0 PARTITION OF event_rest FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE event_1 PARTITION OF event_rest FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO event SELECT '2026-05-01', chr(n) FROM generate_series(97, 104) n UNION ALL VALUES (date '2025-05-01', 'a');
CREATE TABLE animal (name text);
CREATE UNLOGGED TABLE bird (wings int) INHERITS (animal);
INSERT INTO bird VALUES ('wren', 2);

-- Routines and views.
CREATE FUNCTION total(of_item int, factor numeric DEFAULT 1) RETURNS numeric LANGUAGE sql STABLE SECURITY DEFINER SET search_path = public
    BEGIN ATOMIC SELECT sum(quantity * price * factor) FROM sale JOIN item ON item.id = sale.item WHERE item.id = of_item; END;
CREATE FUNCTION to_mood(int) RETURNS mood LANGUAGE sql IMMUTABLE RETURN CASE WHEN $1 > 0 THEN mood 'glad' ELSE 'sad' END;
CREATE CAST (int AS mood) WITH FUNCTION to_mood(int);
CREATE AGGREGATE product(int) (SFUNC = int4mul, STYPE = int, INITCOND = '1');
CREATE OPERATOR ** (LEFTARG = int, RIGHTARG = int, FUNCTION = int4mul);
CREATE VIEW report AS
    WITH sold AS (SELECT item AS id, product(quantity) AS amount FROM sale GROUP BY 1)
    SELECT id, amount ** 2 AS doubled, amount::mood, total(id), rank() OVER (ORDER BY amount), ROW(id, name)::pair AS both, 'calm'::mood AS label
    FROM sold JOIN item USING (id) WHERE name LIKE 'item%' AND 'A'::citext = 'a';
CREATE VIEW small_sale AS SELECT id, item, quantity FROM sale WHERE quantity < 10 WITH CHECK OPTION;
CREATE MATERIALIZED VIEW prices AS SELECT word, sum(price) FROM item GROUP BY word;
CREATE UNIQUE INDEX ON prices (word);

-- Roles, privileges and settings.
CREATE ROLE staff;
CREATE ROLE clerk LOGIN CONNECTION LIMIT 5 VALID UNTIL 'infinity' IN ROLE staff
    PASSWORD 'SCRAM-SHA-256$4096:YSBzdG9yZWQgY2x1c3Rlcg==$aqos8PcKbev/K/qN3EdIv5CW5EDvkI+N+2dYZ0cS1Xk=:PKs3U+SW2Xj9QCHv1PgzSS24LjotoqBSJ3tSN1HkS48=';
GRANT pg_monitor TO clerk WITH INHERIT FALSE;
GRANT SELECT, MAINTAIN ON sale TO staff WITH GRANT OPTION;
GRANT UPDATE (remark) ON sale TO clerk;
GRANT USAGE ON SCHEMA sample TO staff;
REVOKE EXECUTE ON FUNCTION pg_sleep, total FROM PUBLIC;
REVOKE USAGE ON TYPE mood FROM PUBLIC;
ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO staff;
ALTER TABLE sale ENABLE ROW LEVEL SECURITY;
CREATE POLICY small ON sale TO staff USING (quantity < 10);
ALTER ROLE clerk SET statement_timeout = '1h';
ALTER ROLE clerk SET alluvium.budget_cpu_weight = 10;
ALTER ROLE clerk SET alluvium.replica_reads = current;
ALTER SYSTEM SET work_mem = '5MB';
COMMENT ON COLUMN sale.remark IS 'set by a trigger';
CREATE DATABASE second TEMPLATE template0 LOCALE 'sv_SE.UTF-8';
ALTER DATABASE second SET extra_float_digits = 0;

-- Large objects, jobs and replication.
SELECT lo_from_bytea(4711, repeat('large', 1000)::bytea), lo_put(4711, 9000, 'end');
GRANT SELECT ON LARGE OBJECT 4711 TO staff;
SELECT cron.alter_job(cron.schedule('nightly', '0 3 * * *', 'ANALYZE item'), active => false);
CREATE TABLE published (id int PRIMARY KEY, body text);
CREATE PUBLICATION changes FOR TABLE published WHERE (id > 0);
CREATE SUBSCRIPTION incoming CONNECTION 'host=source.invalid' PUBLICATION theirs WITH (connect = false);
SELECT pg_create_logical_replication_slot('reader', 'test_decoding');
INSERT INTO published VALUES (1, 'in a layer');

-- Version 0.5.0 has added shapes, the type aclitem, the entries of empty arrays, and the hidden index of a collated key.
CREATE TABLE site (name text COLLATE "de-x-icu" PRIMARY KEY, shape geometry(Point, 4326), area geography, tags int[], granted aclitem);
CREATE INDEX ON site USING gist (shape);
CREATE INDEX ON site USING gist (area);
CREATE INDEX ON site USING gin (tags);
INSERT INTO site VALUES
    ('Zürich', 'SRID=4326;POINT(8.5 47.4)', 'POLYGON((8 47, 9 47, 9 48, 8 48, 8 47))', '{}', 'clerk=r/postgres'),
    ('Öhringen', 'SRID=4326;POINT(9.5 49.2)', 'LINESTRING(9 49, 10 49)', '{1, 2}', NULL);

\connect second
CREATE TABLE word (word text UNIQUE);
INSERT INTO word VALUES ('ö'), ('z'), ('A'), ('b');
