-- Questions that change nothing. The server that wrote the directory gave the answers in answers.txt.
\set ECHO queries
SET TimeZone = UTC;
SET enable_seqscan = off;
SELECT class, unnest(objects) FROM built_in_then EXCEPT SELECT class, oid || ' ' || name FROM built_in;
TABLE note;
TABLE counter;
SELECT count(*), sum(n) FROM loaded;
\set ECHO none
SELECT format('SELECT %L, * FROM sample.%1$I', type) FROM samples ORDER BY type \gexec
\set ECHO queries
SELECT count(*) FROM pg_indexes WHERE schemaname = 'sample';

SELECT indexdef FROM pg_indexes WHERE tablename = 'item' ORDER BY indexname;
SELECT price FROM item WHERE name = 'item 7';
SELECT word, id FROM item WHERE word > 'apfel' ORDER BY word, id DESC NULLS LAST LIMIT 2;
SELECT id FROM item WHERE code = 'CODE8';
SELECT id FROM item WHERE upper(name) = 'ITEM 30' AND price > 5;
SELECT sum(id) FROM item WHERE price = 10.5;
SELECT sum(id) FROM item WHERE tags @> '{t2}';
SELECT sum(id) FROM item WHERE numbers @@ '3 & 9';
SELECT sum(id) FROM item WHERE doc @> '{"k": 1}';
SELECT sum(id) FROM item WHERE words @@ to_tsquery('plain_english', 'runs & café');
SELECT sum(id) FROM item WHERE name LIKE '%again%';
SELECT sum(id) FROM item WHERE pairs @> 'h=>2';
SELECT sum(id) FROM item WHERE during @> 42;
SELECT id FROM item ORDER BY place <-> '(20.2,2)' LIMIT 1;
SELECT sum(id) FROM item WHERE area && '(41.5,0),(42.5,1)';
SELECT sum(id) FROM item WHERE address << '10.0.0.32/28';
SELECT sum(id) FROM item WHERE path <@ 'top.n4';
SELECT sum(id) FROM item WHERE corner <@ '(10,0),(20,2)';
SELECT id FROM item ORDER BY embedding <-> '[15.1,1,1]' LIMIT 2;
SELECT id FROM item ORDER BY embedding::halfvec(3) <=> '[2,2,1]' LIMIT 1;
SELECT v FROM grid ORDER BY v <-> '[7.1,22.1]' LIMIT 1;
SELECT attname, null_frac, n_distinct, most_common_vals FROM pg_stats WHERE tablename = 'item' AND attname IN ('word', 'tags') ORDER BY 1;
SELECT pg_get_statisticsobjdef(oid) FROM pg_statistic_ext;

SELECT length(key), length(body), md5(body), later FROM long WHERE key IN ('short', repeat('k', 4000)) ORDER BY key;
SELECT count(*), sum(n) FROM unkeyed WHERE n > 0;
SELECT n FROM unkeyed WHERE ctid = (SELECT ctid FROM unkeyed WHERE n = 7);
TABLE unkeyed_sample EXCEPT SELECT n FROM unkeyed TABLESAMPLE BERNOULLI (50) REPEATABLE (1) ORDER BY 1;
SELECT n FROM rekeyed WHERE n = 7;
SELECT * FROM sale ORDER BY id;
TABLE booking;
TABLE ddl;
SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid IN ('sale'::regclass, 'booking'::regclass) ORDER BY 1;
SELECT sequencename, start_value, increment_by, cycle FROM pg_sequences WHERE schemaname = 'public' ORDER BY 1;
SELECT pg_get_triggerdef(oid) FROM pg_trigger WHERE tgname = 'large';
SELECT relname, relpersistence, reloptions FROM pg_class WHERE relname IN ('sale', 'bird') ORDER BY 1;
SELECT tableoid::regclass, * FROM event ORDER BY day, kind;
SELECT count(*) FROM generate_series(97, 104) n, LATERAL (SELECT FROM event WHERE day = '2026-05-01' AND kind = chr(n) LIMIT 1) found;
SELECT tableoid::regclass, * FROM animal;
SELECT * FROM report ORDER BY id;
SELECT * FROM prices ORDER BY word;
SELECT enum_range(NULL::mood);

SELECT rolname, rolcanlogin, rolconnlimit, rolvaliduntil, rolpassword FROM pg_authid WHERE rolname IN ('clerk', 'staff') ORDER BY 1;
SELECT pg_has_role('clerk', 'staff', 'USAGE'), pg_has_role('clerk', 'pg_monitor', 'USAGE'), pg_has_role('clerk', 'pg_monitor', 'MEMBER');
SELECT has_table_privilege('clerk', 'sale', 'MAINTAIN'), has_column_privilege('clerk', 'sale', 'remark', 'UPDATE'), has_table_privilege('clerk', 'sale', 'UPDATE');
SELECT has_function_privilege('clerk', 'pg_sleep(float8)', 'EXECUTE'), has_function_privilege('clerk', 'total(int, numeric)', 'EXECUTE');
SELECT has_type_privilege('clerk', 'mood', 'USAGE'), has_schema_privilege('clerk', 'sample', 'USAGE');
SELECT defaclobjtype, defaclacl FROM pg_default_acl;
SELECT setconfig FROM pg_db_role_setting ORDER BY 1;
SHOW work_mem;
SELECT col_description('sale'::regclass, 7);
SELECT string_agg(extname, ' ' ORDER BY extname) FROM pg_extension;
SET ROLE clerk;
SELECT id FROM sale ORDER BY id;
SELECT length(lo_get(4711)), md5(lo_get(4711));
RESET ROLE;

SELECT jobname, schedule, command, active FROM cron.job;
SELECT pubname, tablename, rowfilter FROM pg_publication_tables;
SELECT subname, subenabled, subconninfo, subpublications FROM pg_subscription;

SET enable_seqscan = off;
SELECT name, ST_AsEWKT(shape), ST_AsText(area), granted FROM site ORDER BY name;
SELECT name FROM site WHERE shape && ST_MakeEnvelope(9, 49, 10, 50, 4326);
SELECT name FROM site WHERE ST_DWithin(area, 'POINT(8.5 47.5)'::geography, 1000);
SELECT name FROM site WHERE tags OPERATOR(pg_catalog.<@) '{1}';
RESET enable_seqscan;

\connect second
SELECT word FROM word ORDER BY word;
\connect -reuse-previous=on "dbname=postgres options='-c alluvium.branch=trial'"
SELECT body, n FROM note, counter;
\connect -reuse-previous=on "dbname=postgres options='-c alluvium.branch=masked'"
TABLE note;
