-- The databases in text-0.5.0.tar.xz. To write it, run this script on a new `alluvium dev` of 0.5.0, stop that, and pack its directory as `text`.
CREATE DATABASE plain;
CREATE DATABASE people TEMPLATE template0 LOCALE 'en_US.UTF-8';
\connect people
CREATE DOMAIN early AS text CHECK (VALUE < 'x');
CREATE TABLE person (
    name text PRIMARY KEY, nick early CHECK (nick > 'a'), data jsonb UNIQUE, note text,
    words tsvector GENERATED ALWAYS AS (to_tsvector('english', note)) STORED);
CREATE INDEX ON person (lower(name));
CREATE INDEX ON person USING gin (words);
INSERT INTO person VALUES
    ('De Witt', 'b', '"zoe"', 'Added an export'), ('Dean', 'c', '"Bob"', 'Two ads'),
    ('de la Cruz', 'd', '"alice"', NULL), ('Delgado', 'e', '"Émile"', NULL);
CREATE TABLE document (key jsonb PRIMARY KEY, body text);
CREATE INDEX ON document USING gin (to_tsvector('english', body));
INSERT INTO document SELECT data, note FROM person;
CREATE TABLE town (name text) PARTITION BY RANGE (name);
CREATE TABLE town_early PARTITION OF town FOR VALUES FROM (MINVALUE) TO ('Newark');
CREATE TABLE town_late PARTITION OF town FOR VALUES FROM ('Newark') TO (MAXVALUE);
INSERT INTO town VALUES ('Boston'), ('New York'), ('Salem');
CREATE TABLE tag (name text);
CREATE UNIQUE INDEX tag_stem ON tag (to_tsvector('english', name));
INSERT INTO tag VALUES ('add'), ('added');
