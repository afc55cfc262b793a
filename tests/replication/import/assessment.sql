-- Routines and rows that work at the source, but would not all carry over.
SET ROLE shop;
CREATE TABLE zones (name text PRIMARY KEY);
INSERT INTO zones VALUES ('here');
CREATE FUNCTION audited() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    PERFORM query_to_xmlschema(new.name, true, true, '');
END $$;
CREATE TRIGGER audited AFTER UPDATE ON zones FOR EACH ROW EXECUTE FUNCTION audited();

-- This constraint holds, but only when both tables are complete, and only for their owner.
CREATE FUNCTION known(text) RETURNS bool STABLE RETURN (current_user = 'shop' OR version() !~ 'Alluvium') AND $1 IN (TABLE zones);
CREATE DOMAIN code AS text;
CREATE DOMAIN moment AS timestamptz CONSTRAINT is_recent CHECK (VALUE >= now());
CREATE TABLE addresses (id int PRIMARY KEY, zone text CONSTRAINT is_known CHECK (known(zone)), code code, made moment);
INSERT INTO addresses VALUES (1, 'here', 'lower', now());
ALTER DOMAIN code ADD CONSTRAINT is_upper CHECK (VALUE = upper(VALUE)) NOT VALID;

-- ALTER DOMAIN cannot validate these. Only the first one is broken.
CREATE DOMAIN due AS timestamptz CONSTRAINT is_due CHECK (VALUE >= now());
CREATE DOMAIN title AS varchar(9) CHECK (VALUE IS NOT NULL AND VALUE <> '');
CREATE TYPE task AS (title title, dates due[]);
CREATE TABLE plans (id int PRIMARY KEY, tasks task[]);
INSERT INTO plans VALUES (1, ARRAY[NULL, ROW('a', ARRAY[now()])::task]);

CREATE TABLE offers (id int PRIMARY KEY, ends timestamptz CONSTRAINT recent_enough CHECK (ends >= now()), zone varchar REFERENCES zones)
    PARTITION BY RANGE (id);
CREATE TABLE offers_1 PARTITION OF offers DEFAULT;
COMMENT ON CONSTRAINT offers_zone_fkey ON offers IS 'broken';
CREATE TABLE visits (zone text PRIMARY KEY REFERENCES zones);

-- PostgreSQL calls this function when it plans a query on the table.
CREATE SEQUENCE alarms;
CREATE FUNCTION alarm() RETURNS int8 IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
    RETURN CASE current_user WHEN 'shop' THEN 0 ELSE nextval('public.alarms') END;
END $$;
CREATE TABLE trap (id text PRIMARY KEY, terms int8[]);
CREATE INDEX ON trap USING gin ((terms || alarm()));
INSERT INTO trap VALUES ('a');

RESET ROLE;
CREATE FUNCTION tax(int) RETURNS int IMMUTABLE RETURN $1 * 16;
CREATE TABLE invoices (net int PRIMARY KEY, vat int GENERATED ALWAYS AS (tax(net)) STORED);
CREATE TABLE prices (net int) PARTITION BY RANGE (tax(net));
CREATE TABLE prices_low PARTITION OF prices FOR VALUES FROM (0) TO (17);
INSERT INTO invoices VALUES (1);
INSERT INTO prices VALUES (1);
CREATE OR REPLACE FUNCTION tax(int) RETURNS int IMMUTABLE RETURN $1 * 19;
SET session_replication_role = replica;
INSERT INTO offers VALUES (1, now(), 'gone');
INSERT INTO visits VALUES ('gone');
