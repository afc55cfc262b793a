CREATE DATABASE swedish TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'sv';
\c swedish
SELECT datlocprovider, datlocale FROM pg_database WHERE datname = current_database();
CREATE TABLE words (word text PRIMARY KEY, other varchar(9), bytes text COLLATE "C", early bool GENERATED ALWAYS AS (word < 'B') STORED);
INSERT INTO words SELECT w, w, w FROM unnest('{b,A,a,B,ä,Z,z,ab,Ab,Ö}'::text[]) w;
SELECT * FROM words ORDER BY word;
SELECT min(word), max(word), max(other), max(bytes), count(*) FILTER (WHERE word < 'b') FROM words;
SELECT word FROM words WHERE word > 'b' AND word <= 'Z' ORDER BY word DESC LIMIT 2;
CREATE INDEX plain ON words (other);
SET enable_seqscan = off;
SELECT other FROM words WHERE other > 'z' ORDER BY other;
SELECT other FROM words WHERE other LIKE 'a%' ORDER BY other;
SELECT word FROM words WHERE word LIKE 'A%' ORDER BY word;
DROP INDEX plain;
CREATE INDEX pattern ON words (other text_pattern_ops);
SELECT other FROM words WHERE other LIKE 'a%' ORDER BY other;
SELECT other FROM words WHERE other < 'B' ORDER BY other;
RESET enable_seqscan;
SET alluvium.columnar = force;
SELECT min(word), max(other), count(*) FROM words WHERE other >= 'A' AND word < 'ä';
SELECT left(word, 1), count(*) FROM words GROUP BY 1 ORDER BY 1 LIMIT 3;
RESET alluvium.columnar;
CREATE VIEW first_words AS SELECT word FROM words WHERE word < 'B';
SELECT string_agg(word, ' ' ORDER BY word) FROM first_words;
SELECT 'a' < 'B' AS text, 'a'::name < 'B'::name AS name, ARRAY['a'] < ARRAY['B'] AS array, ROW('a', 1) < ROW('B', 1) AS row;
CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
CREATE TABLE mixed (a text, b text COLLATE caseless UNIQUE, c text COLLATE "de-x-icu");
CREATE INDEX ON mixed (a COLLATE "C", c);
\d mixed
\dO
\c postgres
DROP DATABASE swedish;
