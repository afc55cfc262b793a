-- An application with one object of each kind that needs care. Its owner is no superuser.
CREATE ROLE readers;
CREATE ROLE shop LOGIN REPLICATION BYPASSRLS PASSWORD 'only for tests' IN ROLE readers;
ALTER DATABASE :"DBNAME" OWNER TO shop;
ALTER DATABASE :"DBNAME" SET search_path = public, "Odd, one";
REVOKE TEMPORARY ON DATABASE :"DBNAME" FROM PUBLIC;
ALTER ROLE shop SET default_transaction_read_only = off;
ALTER ROLE shop SET synchronous_commit = off;
SET ROLE shop;
CREATE EXTENSION citext;
CREATE TYPE mood AS ENUM ('sad', 'glad');
CREATE TABLE customers (id int PRIMARY KEY, name citext UNIQUE, moods mood[], twice int GENERATED ALWAYS AS (id * 2) STORED);
INSERT INTO customers SELECT n, 'name ' || n, '{glad}' FROM generate_series(1, 3000) n;
ALTER TABLE customers ADD CHECK (id > 1) NOT VALID, ENABLE ROW LEVEL SECURITY;
CREATE POLICY few ON customers USING (id < 5);
GRANT SELECT ON customers TO readers;
CREATE TABLE orders (id bigserial PRIMARY KEY, customer int REFERENCES customers, made timestamptz DEFAULT now()) PARTITION BY HASH (id);
CREATE TABLE orders_0 PARTITION OF orders FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE orders_1 PARTITION OF orders FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE INDEX by_customer ON orders (customer);
COMMENT ON INDEX by_customer IS 'for reports';
CREATE TABLE audit (id bigint);
CREATE UNLOGGED TABLE recent (id bigint PRIMARY KEY, number int GENERATED ALWAYS AS IDENTITY);
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
--
-- Name: not an entry; Type: TABLE; Schema: public; Owner: shop
--
    INSERT INTO audit VALUES (new.id);
    INSERT INTO recent VALUES (new.id);
    RETURN NULL;
END $$;
CREATE TRIGGER record AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION record();
INSERT INTO orders (customer) VALUES (2), (3);
CREATE VIEW names AS SELECT id, name FROM customers GROUP BY id;
CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM names;
CREATE MATERIALIZED VIEW doubled AS SELECT count * 2 AS count FROM total;
CREATE SCHEMA "Odd, one";
CREATE TABLE "Odd, one"."it's ""odd""" (code text NOT NULL CONSTRAINT code UNIQUE, price numeric(10, 2));
ALTER TABLE "Odd, one"."it's ""odd""" REPLICA IDENTITY USING INDEX code;
INSERT INTO "Odd, one"."it's ""odd""" VALUES ('é', 1);
