CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy')
CREATE DOMAIN recent AS timestamptz CHECK (VALUE BETWEEN SYMMETRIC '2030-01-01' AND '2020-01-01')
CREATE SCHEMA app
CREATE TABLE app.person (id serial PRIMARY KEY, gone int, name text CHECK (name <> ''), feels mood DEFAULT 'ok', moods mood[] DEFAULT '{ok,sad}', born date DEFAULT '31/01/2000'::text::date, seen recent, at timestamptz, loud text GENERATED ALWAYS AS (upper(name)) STORED)
ALTER TABLE app.person DROP gone
SET datestyle = 'ISO, DMY'
ALTER TABLE app.person ALTER born SET DEFAULT '31/01/2000'
SET timezone = 'Asia/Tokyo'
CREATE UNIQUE INDEX late ON app.person (lower(name)) WHERE at >= '2024-01-01' AND feels <> 'sad'
INSERT INTO app.person (name, at) VALUES ('Ann', '2024-01-01 01:00+00'), ('ann', '2023-12-31 23:00+00')
CREATE TABLE pet (id int, kind text)
INSERT INTO pet VALUES (1, 'cat')
CREATE VIEW owners AS SELECT * FROM app.person JOIN pet USING (id) WHERE feels = 'ok'
CREATE VIEW counted (who, n) AS SELECT name, count(*) FROM app.person p GROUP BY id ORDER BY name
CREATE MATERIALIZED VIEW kinds AS SELECT kind, 'ok'::mood AS m FROM owners
ALTER TABLE pet RENAME kind TO species
ALTER TABLE pet RENAME TO animal
CREATE TABLE other (n int)
CREATE VIEW broken AS SELECT species FROM animal, other
ALTER TABLE other ADD species text
