-- The system catalogs refer to each other by OIDs, which are PostgreSQL's own for what is built in.
SELECT t.typname, t.typinput, p.proname, t.typarray::regtype FROM pg_type t JOIN pg_proc p ON p.oid = t.typinput
WHERE t.typname IN ('int4', '_int4', 'timestamptz', 'varchar', 'customers') ORDER BY 1;
SELECT 'array_in'::regproc, 'int4in'::regproc::oid, 1397::regproc;
SELECT 'abs'::regproc;
SELECT o.oprname, o.oprcode, c.oprname AS commutator, n.oprname AS negator
FROM pg_operator o LEFT JOIN pg_operator c ON c.oid = o.oprcom LEFT JOIN pg_operator n ON n.oid = o.oprnegate
WHERE o.oprleft = 'int8'::regtype AND o.oprright = 'int4'::regtype AND o.oprname IN ('=', '<', '+') ORDER BY 1;
SELECT c.relname, t.typname, t.typtype, t.oid = c.reltype AS same, format_type(c.reltype, NULL)
FROM pg_class c JOIN pg_type t ON t.typrelid = c.oid WHERE c.oid = 'customers'::regclass;
SELECT o.opcname, f.opfname FROM pg_index i JOIN pg_opclass o ON o.oid = i.indclass[0] JOIN pg_opfamily f ON f.oid = o.opcfamily
WHERE i.indrelid = 'customers'::regclass ORDER BY 1;
SELECT string_agg(DISTINCT proname, ' ' ORDER BY proname) FROM pg_proc WHERE prokind = 'w';
SELECT pg_get_function_arguments('array_cat'::regproc), pg_get_function_result('array_cat'::regproc);

-- What pg_dump and administration tools call.
SELECT acldefault('r', 10), acldefault('d', 10);
SELECT * FROM aclexplode(acldefault('d', 10));
SELECT * FROM pg_options_to_table('{fillfactor=70,plain,empty=}');
SELECT catcode, count(*) FROM pg_get_keywords() GROUP BY 1 ORDER BY 1;
SELECT pg_size_bytes('1.5 GB'), pg_size_bytes('2 furlongs');
SELECT pg_wal_lsn_diff('1/0', '0/10');
SELECT pg_is_wal_replay_paused();

-- A sequence is a relation of one row.
CREATE SEQUENCE catalogs_s START 7;
SELECT last_value, is_called FROM catalogs_s;
SELECT nextval('catalogs_s'), setval('catalogs_s', 42, false);
SELECT s.last_value, s.is_called, s.tableoid::regclass FROM catalogs_s s;
DROP SEQUENCE catalogs_s;

-- Constants in defaults are shown with their types.
CREATE TABLE catalogs_t (a text DEFAULT 'x', b varchar(5) DEFAULT 'it''s', c char(2) DEFAULT 'n', d jsonb DEFAULT '{}', e int[] DEFAULT '{}',
    f int DEFAULT -1, g bigint DEFAULT 5, h numeric(5,2) DEFAULT 1.5, i boolean DEFAULT true, j timestamptz DEFAULT now());
\d catalogs_t
SELECT column_name, column_default FROM information_schema.columns WHERE table_name = 'catalogs_t' ORDER BY ordinal_position;
DROP TABLE catalogs_t;

-- Settings of the planner are kept.
SET enable_seqscan = off;
SET random_page_cost = 1.1;
SHOW enable_seqscan;
SHOW random_page_cost;
RESET ALL;
SHOW effective_cache_size;
