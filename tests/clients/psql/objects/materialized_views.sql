CREATE TABLE sold (item text, price int);
INSERT INTO sold VALUES ('nail', 1), ('nail', 2), ('glue', 5);
CREATE MATERIALIZED VIEW totals (item, total) AS SELECT item, sum(price) FROM sold GROUP BY item;
CREATE UNIQUE INDEX totals_item ON totals (item);
COMMENT ON MATERIALIZED VIEW totals IS 'by item';
CREATE MATERIALIZED VIEW empty_totals AS SELECT total FROM totals WITH NO DATA;
\d totals
\dm
\dm totals
SELECT schemaname, matviewname, matviewowner, hasindexes, ispopulated FROM pg_matviews ORDER BY 2;
SELECT relname, relkind, relispopulated, relhasrules, relhasindex FROM pg_class WHERE relname LIKE '%totals' ORDER BY 1;
SELECT count(*) FROM information_schema.tables WHERE table_name LIKE '%totals';
SELECT * FROM empty_totals;
REFRESH MATERIALIZED VIEW empty_totals;
SELECT * FROM empty_totals ORDER BY total;
REFRESH MATERIALIZED VIEW CONCURRENTLY empty_totals;
DELETE FROM totals;
CREATE MATERIALIZED VIEW answer AS SELECT 42; COPY answer TO STDOUT; DROP MATERIALIZED VIEW answer;
BEGIN READ ONLY;
REFRESH MATERIALIZED VIEW totals;
ROLLBACK;
DROP VIEW totals;
DROP MATERIALIZED VIEW totals;
ALTER MATERIALIZED VIEW totals SET (fillfactor = 70);
ALTER MATERIALIZED VIEW IF EXISTS nothing RENAME TO something;
ALTER MATERIALIZED VIEW sold RENAME TO something;
DROP TABLE sold CASCADE;
CREATE TABLE numbered (id int GENERATED ALWAYS AS IDENTITY, a int, b int, UNIQUE (a) INCLUDE (b), PRIMARY KEY (id) INCLUDE (a));
ALTER TABLE numbered ALTER id RESTART WITH 50;
INSERT INTO numbered (a) VALUES (1) RETURNING id;
ALTER TABLE numbered ALTER COLUMN id SET INCREMENT BY 5 SET START WITH 3 RESTART, ADD COLUMN c int;
INSERT INTO numbered (a) VALUES (2), (3) RETURNING id;
ALTER TABLE numbered ALTER a RESTART;
\d numbered
DROP TABLE numbered;
CREATE SCHEMA shop CREATE VIEW things AS SELECT a FROM thing CREATE TABLE thing (a int) GRANT SELECT ON thing TO PUBLIC;
\d shop.*
CREATE SCHEMA other CREATE TABLE shop.x (a int);
DROP SCHEMA shop CASCADE;
