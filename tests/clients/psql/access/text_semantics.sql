-- The locale C knows only the letters of ASCII.
CREATE DATABASE only_ascii TEMPLATE template0 LOCALE 'C';
\connect only_ascii
SELECT lower('ÉA'), upper('éa'), initcap('éa'), lower('ÉA'::name), 'é' ~ '\w', 'É' ILIKE 'é', 'É' ILIKE ANY ('{é}');
SELECT to_tsvector('simple', 'ÉMILE a—b');
CREATE DOMAIN cased AS text CHECK (to_tsvector('simple', VALUE) = 'É:1');
SELECT 'É'::cased;
CREATE EXTENSION pg_trgm;
CREATE TABLE person (name text);
INSERT INTO person VALUES ('Émile'), ('Emile');
CREATE INDEX ON person USING gin (name gin_trgm_ops);
SET enable_seqscan = off;
SET pg_trgm.similarity_threshold = 0.9;
SELECT name, show_trgm(name) FROM person WHERE name % 'ömile';
SELECT name FROM person WHERE name LIKE 'Émi%';

-- The strings in jsonb follow the default collation, and ILIKE follows its provider.
CREATE DATABASE linguistic TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US';
\connect linguistic
CREATE TABLE document (key jsonb PRIMARY KEY, data jsonb);
CREATE INDEX ON document (data);
INSERT INTO document SELECT to_jsonb(name), jsonb_build_object(name, 1.0) FROM unnest('{zoe,Bob,alice,Émile}'::text[]) name;
SELECT key FROM document ORDER BY (key, 1);
SELECT greatest('"a"'::jsonb, '"B"'), '["a"]'::jsonb < '["B"]', '[]'::jsonb < 'null';
CREATE FUNCTION as_row(key jsonb) RETURNS record LANGUAGE plpgsql AS 'BEGIN RETURN ROW(key); END';
SELECT key FROM document ORDER BY as_row(key);
CREATE EXTENSION pg_trgm;
CREATE TABLE street (name text);
INSERT INTO street VALUES ('ΟΔΟΣ');
CREATE INDEX ON street USING gin (name gin_trgm_ops);
SET enable_seqscan = off;
SELECT key FROM document WHERE key BETWEEN '"a"' AND '"f"' ORDER BY key;
SELECT key FROM document WHERE data > '{"b": 1}' ORDER BY data DESC;
SELECT key FROM document WHERE data = '{"Bob": 1}';
SELECT name FROM street WHERE name ILIKE 'οδος';
SELECT name FROM street WHERE NOT name ILIKE 'οδος';

-- The stems on which the releases of Snowball differ.
SELECT to_tsvector('english', 'added university'), to_tsvector('german', 'Lehrerin Paket'), to_tsvector('french', 'française');
\connect postgres
DROP DATABASE only_ascii;
DROP DATABASE linguistic;
