-- A database in LATIN1, with a function that reports the outcome of a statement.
CREATE DATABASE old TEMPLATE template0 ENCODING LATIN1 LOCALE 'C';
\connect old
SET client_encoding = UTF8;
CREATE TYPE stück AS ENUM ('groß');
CREATE DOMAIN code AS text;
CREATE TABLE maße (id int PRIMARY KEY, größe text, art stück, tags text[], code code);
CREATE INDEX ON maße (id, größe);
CREATE INDEX ON maße ((tags[1] || tags[2])) WHERE id > 0;
INSERT INTO maße (id, code) VALUES (0, 'lower');
ALTER DOMAIN code ADD CHECK (VALUE = upper(VALUE)) NOT VALID;
CREATE TABLE events (body json);
INSERT INTO events VALUES ('1');
CREATE TABLE odd (id int PRIMARY KEY CHECK (id > 0 OR version() ~ 'Alluvium'));
CREATE FUNCTION noise(length int, period int) RETURNS text
    RETURN (SELECT left(string_agg('ä' || md5((n % period)::text), '' ORDER BY n), length) FROM generate_series(1, 1000) n);
CREATE FUNCTION outcome(statement text) RETURNS text LANGUAGE plpgsql AS $$ BEGIN
    EXECUTE statement;
    RAISE 'accepted';
EXCEPTION WHEN OTHERS THEN
    RETURN sqlerrm;
END $$;
