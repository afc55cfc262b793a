-- The tables, publications and slots for statements.txt.
CREATE TYPE mood AS ENUM ('calm', 'it''s');
CREATE DOMAIN price AS numeric(8, 2);
CREATE TABLE parent (id int PRIMARY KEY, n int, note varchar(20) NOT NULL DEFAULT 'none');
CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON UPDATE CASCADE ON DELETE CASCADE);
CREATE TABLE audit (id int, action text);
CREATE TABLE "Odd Types" (
    id int PRIMARY KEY, "Mood" mood, moods mood[], price price, ratio float8, flag bool, bits bit(2), raw bytea,
    moment timestamptz, document jsonb, words text, twice int GENERATED ALWAYS AS (id * 2) STORED
);
CREATE TABLE whole (a int, b text);
ALTER TABLE whole REPLICA IDENTITY FULL;
CREATE TABLE indexed (id int NOT NULL UNIQUE, n int);
ALTER TABLE indexed REPLICA IDENTITY USING INDEX indexed_id_key;
CREATE TABLE keyless (n int);
CREATE UNLOGGED TABLE scratch (n int);
CREATE TABLE long (id int PRIMARY KEY, n int, body text);
CREATE TABLE root (id int PRIMARY KEY, n int) PARTITION BY RANGE (id);
CREATE TABLE low PARTITION OF root FOR VALUES FROM (0) TO (5);
CREATE TABLE high (n int, id int NOT NULL);
ALTER TABLE root ATTACH PARTITION high DEFAULT;

CREATE FUNCTION audit() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN INSERT INTO audit VALUES (new.id, tg_when || tg_op); RETURN new; END $$;
CREATE TRIGGER early BEFORE UPDATE ON parent FOR EACH ROW EXECUTE FUNCTION audit();
CREATE TRIGGER late AFTER INSERT ON parent FOR EACH ROW EXECUTE FUNCTION audit();

CREATE PUBLICATION plain FOR TABLE parent, child, audit, "Odd Types", whole, indexed, long, root;
CREATE PUBLICATION filtered FOR TABLE parent (id, note) WHERE (id % 2 = 0), whole WHERE (a < 5), root WHERE (id <> 3)
    WITH (publish_via_partition_root);
CREATE PUBLICATION "Inserts" FOR TABLE keyless, whole WHERE (a > 7) WITH (publish = 'insert');

SELECT pg_create_logical_replication_slot(name, name) FROM unnest('{pgoutput,test_decoding,wal2json}'::name[]) name;
