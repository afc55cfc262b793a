-- The schema of `main` before the branch is made.
CREATE ROLE clerk;
CREATE SCHEMA shop;
CREATE TYPE shop.mood AS ENUM ('calm', 'glad');
CREATE TYPE shop.pair AS (a int, b int);
CREATE DOMAIN shop.price AS numeric(8, 2) CONSTRAINT positive CHECK (VALUE > 0);
CREATE SEQUENCE shop.tickets;
CREATE TABLE shop.customers (id int PRIMARY KEY, name varchar(20), fax text);
CREATE TABLE shop.orders (id serial PRIMARY KEY, customer int, total shop.price, note text DEFAULT 'none');
CREATE TABLE shop.events (day int) PARTITION BY RANGE (day);
CREATE TABLE shop.rebuilt (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, mood shop.mood DEFAULT 'calm' CHECK (mood <> 'glad'));
CREATE INDEX by_customer ON shop.orders (customer);
CREATE VIEW shop.large AS SELECT id FROM shop.orders WHERE total > 100;
CREATE FUNCTION shop.stamp() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    NEW.note := 'new';
    RETURN NEW;
END $$;
CREATE TRIGGER stamp BEFORE INSERT ON shop.orders FOR EACH ROW EXECUTE FUNCTION shop.stamp();
CREATE POLICY own ON shop.orders USING (customer = 1);
GRANT SELECT ON shop.orders TO clerk;
