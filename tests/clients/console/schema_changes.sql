-- Changes on the branch. Those of the first lines make no difference.
SELECT nextval('shop.tickets');
DROP TABLE shop.rebuilt;
CREATE TABLE shop.rebuilt (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, mood shop.mood DEFAULT 'calm' CHECK (mood <> 'glad'));
GRANT SELECT ON shop.rebuilt TO clerk;
REVOKE SELECT ON shop.rebuilt FROM clerk;

CREATE EXTENSION citext;
CREATE SCHEMA archive;
ALTER TYPE shop.mood ADD VALUE 'cross';
ALTER TYPE shop.pair ADD ATTRIBUTE c text;
ALTER DOMAIN shop.price DROP CONSTRAINT positive;
CREATE TYPE shop.span AS RANGE (subtype = float8);
ALTER SEQUENCE shop.tickets INCREMENT 5;
ALTER TABLE shop.customers DROP fax, ALTER name TYPE text, ADD "<b>it's ""x""" int NOT NULL DEFAULT 7;
ALTER TABLE shop.orders ADD FOREIGN KEY (customer) REFERENCES shop.customers, ENABLE ROW LEVEL SECURITY, DISABLE TRIGGER stamp;
CREATE TABLE shop.events_1 PARTITION OF shop.events FOR VALUES FROM (0) TO (10);
DROP INDEX shop.by_customer;
CREATE INDEX by_customer ON shop.orders (customer, id DESC);
CREATE OR REPLACE VIEW shop.large AS SELECT id FROM shop.orders WHERE total > 200;
CREATE MATERIALIZED VIEW shop.totals AS SELECT count(*) FROM shop.orders;
CREATE OR REPLACE FUNCTION shop.stamp() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.note := 'fresh';
    RETURN NEW;
END $$;
CREATE AGGREGATE shop.total(int) (sfunc = int4pl, stype = int);
ALTER POLICY own ON shop.orders TO clerk USING (customer = 2);
GRANT UPDATE (note), MAINTAIN ON shop.orders TO clerk;
REVOKE EXECUTE ON FUNCTION shop.stamp() FROM PUBLIC;
ALTER DEFAULT PRIVILEGES IN SCHEMA shop GRANT SELECT ON TABLES TO clerk;
CREATE OPERATOR shop.=== (FUNCTION = pg_catalog.int4eq, LEFTARG = int, RIGHTARG = int);
CREATE CAST (shop.mood AS bigint) WITH INOUT;
CREATE COLLATION shop.loose (PROVIDER = icu, LOCALE = 'und-u-ks-level2');
CREATE TEXT SEARCH DICTIONARY shop.words (TEMPLATE = simple);
CREATE TEXT SEARCH CONFIGURATION shop.wording (COPY = simple);
CREATE STATISTICS shop.together ON customer, note FROM shop.orders;
CREATE PUBLICATION sold FOR TABLE shop.customers WITH (publish = 'insert');
