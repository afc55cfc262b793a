-- What a small application keeps: every kind of object that pg_dump writes and that both servers have.
CREATE SCHEMA app;
COMMENT ON SCHEMA app IS 'it''s the application';
CREATE TABLE app.customer (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    email varchar(200) NOT NULL UNIQUE,
    name text NOT NULL DEFAULT 'nobody',
    born date,
    document jsonb DEFAULT '{}',
    scores int[],
    credit numeric(12,2) CHECK (credit >= 0),
    made timestamptz NOT NULL DEFAULT now(),
    "Odd name" "char" DEFAULT 'x'
);
COMMENT ON TABLE app.customer IS 'buys';
COMMENT ON COLUMN app.customer.email IS 'one each';
CREATE TABLE app.orders (
    id serial PRIMARY KEY,
    customer_id bigint NOT NULL REFERENCES app.customer ON DELETE CASCADE,
    state char(1) NOT NULL DEFAULT 'n',
    total double precision,
    note text,
    CONSTRAINT known_state CHECK (state IN ('n', 'p', 's'))
);
CREATE TABLE app.line (
    order_id int REFERENCES app.orders,
    number smallint,
    item uuid,
    quantity int NOT NULL,
    picture bytea,
    PRIMARY KEY (order_id, number)
) WITH (fillfactor = 70);
CREATE INDEX orders_by_customer ON app.orders (customer_id, state DESC);
CREATE UNIQUE INDEX line_item ON app.line (item, order_id) WITH (fillfactor = 80);
COMMENT ON INDEX app.line_item IS 'an item once an order';
COMMENT ON CONSTRAINT known_state ON app.orders IS 'new, paid, sent';
CREATE VIEW app.big AS
    SELECT c.id, c.email, sum(o.total) AS total
    FROM app.customer c JOIN app.orders o ON o.customer_id = c.id
    GROUP BY c.id, c.email HAVING sum(o.total) > 10;
COMMENT ON VIEW app.big IS 'buys much';
CREATE VIEW bigger AS SELECT email FROM app.big WHERE total > 1000 ORDER BY email DESC;
CREATE SEQUENCE app.ticket START 100 INCREMENT 5 MAXVALUE 100000 CYCLE;
CREATE SEQUENCE small AS smallint MINVALUE -5 START -5;
CREATE TABLE plain (a int, b text);
CREATE TABLE empty ();

GRANT USAGE ON SCHEMA app TO dump_readers;
GRANT SELECT ON app.customer, app.big TO dump_readers;
GRANT SELECT, INSERT ON app.line TO dump_clerk WITH GRANT OPTION;
GRANT SELECT ON SEQUENCE app.ticket TO dump_readers;
ALTER TABLE plain OWNER TO dump_clerk;

INSERT INTO app.customer (email, name, born, document, scores, credit, made) VALUES
    ('a@x', 'Ann', '1990-01-02', '{"k": [1, 2]}', '{1,2,3}', 10.5, '2024-01-01 00:00:00+00'),
    ('b@x', 'Bob "the" O''Neil', NULL, NULL, NULL, NULL, '2024-01-02 00:00:00+00'),
    ('c@x', E'tab\there\nnew\\back', NULL, '{}', '{NULL}', 0, '2024-01-03 00:00:00+00');
INSERT INTO app.orders (customer_id, state, total, note) VALUES (1, 'n', 5.25, 'x'), (1, 'p', 1e20, NULL), (2, 's', 'NaN', '');
INSERT INTO app.line VALUES
    (1, 1, '7f0c4d3e-0000-4000-8000-000000000001', 3, '\x00ff'),
    (2, 1, '7f0c4d3e-0000-4000-8000-000000000002', 1, NULL);
INSERT INTO plain VALUES (1, 'one'), (2, NULL);
SELECT nextval('app.ticket'), nextval('app.ticket');
CREATE TABLE app.note (id int PRIMARY KEY, author name NOT NULL, body text, edits int DEFAULT 0);
CREATE FUNCTION app.count_edit() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN new.edits := new.edits + 1; RETURN new; END $$;
CREATE TRIGGER edited BEFORE INSERT OR UPDATE OF body ON app.note FOR EACH ROW WHEN (new.body <> '') EXECUTE FUNCTION app.count_edit('it''s', 1);
CREATE CONSTRAINT TRIGGER late AFTER UPDATE ON app.note DEFERRABLE INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION app.count_edit();
CREATE TRIGGER gone AFTER DELETE ON app.note REFERENCING OLD TABLE AS old_notes EXECUTE FUNCTION app.count_edit();
ALTER TABLE app.note DISABLE TRIGGER gone, ENABLE ALWAYS TRIGGER late, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
COMMENT ON TRIGGER edited ON app.note IS 'counts';
CREATE POLICY own ON app.note USING (author = CURRENT_USER);
CREATE POLICY known ON app.note AS RESTRICTIVE FOR INSERT TO dump_clerk WITH CHECK (EXISTS (SELECT FROM plain WHERE plain.a = note.id));
INSERT INTO app.note VALUES (1, 'dump_clerk', 'first');
CREATE TYPE app.state AS ENUM ('new', 'it''s paid', 'sent');
COMMENT ON TYPE app.state IS 'of a parcel';
CREATE TYPE "Size" AS ENUM ('S', 'M');
CREATE DOMAIN app.weight AS int DEFAULT 1 NOT NULL CONSTRAINT heavy CHECK (VALUE > 0);
CREATE TABLE app.parcel (
    id int PRIMARY KEY,
    state app.state DEFAULT 'new' NOT NULL,
    sizes "Size"[] DEFAULT '{M}',
    weight app.weight,
    CONSTRAINT not_sent CHECK (state <> 'sent'::app.state)
);
CREATE INDEX parcel_paid ON app.parcel (state) WHERE state = 'it''s paid'::app.state;
INSERT INTO app.parcel VALUES (1, 'it''s paid', '{S,M}', 5), (2, 'new', NULL, DEFAULT);
CREATE DOMAIN app.light AS app.weight CHECK (VALUE < 100);
CREATE TYPE app.box AS (width int, gone int, weight app.light, state app.state);
ALTER TYPE app.box DROP ATTRIBUTE gone;
COMMENT ON COLUMN app.box.width IS 'in centimetres';
CREATE TYPE app.limits AS RANGE (SUBTYPE = float8);
CREATE TABLE app.boxes OF app.box (width PRIMARY KEY);
CREATE TABLE app.pallet (top app.box, rest app.box[], weights app.light[], source app.parcel, temperature app.limits);
CREATE VIEW app.tops AS SELECT (top).width FROM app.pallet;
INSERT INTO app.boxes VALUES (10, 2, 'new');
INSERT INTO app.pallet SELECT '(1,2,"it''s paid")', '{"(3,1,)",NULL}', '{4,5}', parcel, '(0,8]' FROM app.parcel WHERE id = 1;
CREATE EXTENSION btree_gist SCHEMA app;
CREATE EXTENSION ltree;
CREATE EXTENSION pg_trgm;
CREATE EXTENSION unaccent;
CREATE TEXT SEARCH DICTIONARY app.stems (TEMPLATE = snowball, LANGUAGE = english);
CREATE TEXT SEARCH CONFIGURATION app.plain (COPY = english);
ALTER TEXT SEARCH CONFIGURATION app.plain ALTER MAPPING FOR word WITH unaccent, app.stems;
COMMENT ON TEXT SEARCH CONFIGURATION app.plain IS 'without accents';
CREATE TABLE app.talk (
    room int,
    during int4range,
    topic ltree CHECK (topic <@ 'top'),
    title text,
    words tsvector GENERATED ALWAYS AS (to_tsvector('app.plain', title)) STORED,
    EXCLUDE USING gist (room WITH =, during WITH &&) WHERE (room > 0)
);
CREATE INDEX talk_words ON app.talk USING gin (words);
CREATE INDEX talk_title ON app.talk USING gist (title gist_trgm_ops, topic);
INSERT INTO app.talk VALUES (1, '[9,10)', 'top.food', 'Cafés of Paris');
CREATE TABLE app.feed (id int, body xml DEFAULT xmlelement(NAME feed, xmlattributes(1 AS version)) CHECK (body IS DOCUMENT));
INSERT INTO app.feed VALUES (1, '<feed><entry n="1">a &amp; b</entry></feed>'), (2, DEFAULT);
CREATE VIEW app.entries AS SELECT xmlforest(f.id, e.title) AS entry, e.n
    FROM app.feed f, XMLTABLE('/feed/entry' PASSING f.body COLUMNS n int PATH '@n' NOT NULL, title text PATH '.' DEFAULT 'none') e;
CREATE EXTENSION earthdistance SCHEMA app CASCADE;
CREATE TABLE app.venue (spot point, halls box[], outline polygon, place app.earth, EXCLUDE USING gist (outline WITH &&));
CREATE INDEX venue_spot ON app.venue USING spgist (spot kd_point_ops);
CREATE INDEX venue_place ON app.venue USING gist (place);
INSERT INTO app.venue VALUES ('(11.5,48.1)', '{(1,1),(0,0);(3,3),(2,2)}', '((0,0),(4,0),(0,3))', '(6378168,0,0)');
CREATE FUNCTION app.widest(OUT width int) LANGUAGE plpgsql STABLE SET plpgsql.variable_conflict = use_column AS $$
DECLARE
    box app.boxes%ROWTYPE; -- The table is restored after the function.
BEGIN
    SELECT * INTO box FROM app.boxes ORDER BY width DESC;
    width := box.width;
END $$;
CREATE FUNCTION app.folded(word text, suffix text DEFAULT '!') RETURNS text LANGUAGE sql IMMUTABLE STRICT RETURN lower(word) || suffix;
CREATE FUNCTION app.parcels(VARIADIC wanted app.state[]) RETURNS TABLE (id int, weight app.weight)
    LANGUAGE sql STABLE SECURITY DEFINER SET search_path = app, pg_temp ROWS 5
    AS 'SELECT id, weight FROM parcel WHERE state = ANY (wanted)';
REVOKE EXECUTE ON FUNCTION app.parcels FROM PUBLIC;
COMMENT ON FUNCTION app.parcels IS 'in these states';
CREATE PROCEDURE app.send(wanted int, OUT weight int) BEGIN ATOMIC UPDATE app.parcel SET state = 'new' WHERE id = wanted RETURNING weight; END;
CREATE AGGREGATE app.joined(text) (SFUNC = app.folded, STYPE = text, INITCOND = '');
CREATE OPERATOR app.<+> (LEFTARG = text, RIGHTARG = text, FUNCTION = app.folded);
CREATE CAST (varchar AS app.state) WITH INOUT AS IMPLICIT;
CREATE TABLE app.label (word text DEFAULT app.folded('NEW') CHECK (app.folded(word) <> '!'));
CREATE UNIQUE INDEX label_folded ON app.label (app.folded(word));
CREATE VIEW app.labels AS SELECT app.joined(word OPERATOR(app.<+>) '?') FROM app.label;
INSERT INTO app.label VALUES ('Fragile'), (DEFAULT);
CREATE TABLE app.shelf (tenant int, id int, label text COMPRESSION pglz NOT NULL, PRIMARY KEY (tenant, id));
CREATE UNIQUE INDEX shelf_label ON app.shelf (label);
CREATE STATISTICS app.shelf_keys (ndistinct, mcv) ON tenant, lower(label), (id % 10) FROM app.shelf;
ALTER STATISTICS app.shelf_keys SET STATISTICS 20;
COMMENT ON STATISTICS app.shelf_keys IS 'correlated';
ALTER TABLE app.shelf ALTER label SET STATISTICS 50, ALTER label SET (n_distinct = -1), REPLICA IDENTITY USING INDEX shelf_label, CLUSTER ON shelf_pkey;
CREATE TABLE app.book (tenant int, shelf int, seen xid8, FOREIGN KEY (tenant, shelf) REFERENCES app.shelf ON DELETE SET NULL (shelf));
INSERT INTO app.book VALUES (1, NULL, '5000000000');
CREATE TABLE app.reading (
    id int GENERATED BY DEFAULT AS IDENTITY,
    day date,
    kind text NOT NULL DEFAULT 'plain' CHECK (kind <> ''),
    twice int GENERATED ALWAYS AS (id * 2) STORED,
    PRIMARY KEY (id, day)
) PARTITION BY RANGE (day);
CREATE TABLE app.reading_old PARTITION OF app.reading FOR VALUES FROM (MINVALUE) TO ('2020-01-01');
CREATE TABLE app.reading_rest PARTITION OF app.reading DEFAULT PARTITION BY HASH (id);
CREATE TABLE app.reading_0 PARTITION OF app.reading_rest FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE app.reading_1 PARTITION OF app.reading_rest (kind DEFAULT 'odd') FOR VALUES WITH (MODULUS 2, REMAINDER 1);
CREATE INDEX reading_kind ON app.reading (lower(kind));
CREATE TRIGGER unchanged BEFORE UPDATE ON app.reading FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
CREATE TABLE app.remark (id int, day date, body text, FOREIGN KEY (id, day) REFERENCES app.reading) PARTITION BY LIST (left(body, 1));
CREATE TABLE app.remark_a (body text, day date, id int);
ALTER TABLE app.remark ATTACH PARTITION app.remark_a FOR VALUES IN ('a', NULL);
INSERT INTO app.reading (day) SELECT date '2019-12-29' + n FROM generate_series(1, 8) n;
INSERT INTO app.remark VALUES (1, '2019-12-30', 'a remark');
CREATE TABLE app.town (name text NOT NULL, people int DEFAULT 0 CHECK (people >= 0), CHECK (name <> '') NO INHERIT);
CREATE TABLE app.port (name text, depth int) INHERITS (app.town);
INSERT INTO app.port VALUES ('Brest', 1, 12);
ALTER INDEX app.reading_kind ALTER COLUMN 1 SET STATISTICS 200;
REVOKE EXECUTE ON FUNCTION pg_sleep FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pg_stat_reset() TO dump_readers;
REVOKE SELECT ON pg_stat_activity FROM PUBLIC;
GRANT SELECT (rolname) ON pg_authid TO dump_readers;
GRANT USAGE ON LANGUAGE plpgsql TO dump_readers;
