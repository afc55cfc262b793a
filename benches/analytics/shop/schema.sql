-- An online shop with its web events, as a loader puts them into a warehouse.
CREATE TABLE users (
    id int PRIMARY KEY, email text NOT NULL, full_name text, country varchar(2), city text, phone text, born date, signed_up timestamptz NOT NULL,
    attributes jsonb
);
CREATE TABLE products (id int PRIMARY KEY, title text NOT NULL, category text, brand text, price numeric(10, 2), weight float8, tags text[]);
CREATE TABLE orders (
    id bigint PRIMARY KEY, user_id int NOT NULL, status text NOT NULL, channel text, coupon text, ordered_at timestamptz NOT NULL,
    shipped_at timestamptz, total numeric(12, 2) NOT NULL, rate numeric(12, 6), cents bigint, raw_amount text
);
CREATE TABLE order_items (order_id bigint NOT NULL, product_id int NOT NULL, quantity int NOT NULL, price numeric(10, 2), discount numeric(4, 3));
CREATE TABLE events (
    id bigint PRIMARY KEY, user_id int, session_id uuid NOT NULL, happened_at timestamptz NOT NULL, name text NOT NULL, page text, referrer text,
    agent text, search text, duration int, score float8, properties jsonb
);
CREATE INDEX ON orders (user_id);
