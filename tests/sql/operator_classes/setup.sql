-- The extensions that have operator classes, and the types that stand for polymorphic ones.
CREATE EXTENSION bloom;
CREATE EXTENSION btree_gin;
CREATE EXTENSION btree_gist;
CREATE EXTENSION citext;
CREATE EXTENSION cube;
CREATE EXTENSION hstore;
CREATE EXTENSION intarray;
CREATE EXTENSION ltree;
CREATE EXTENSION pg_trgm;
CREATE TYPE pair AS (a int, b int);
DO $$ BEGIN
    EXECUTE format('CREATE TYPE label AS ENUM (%s)', (SELECT string_agg(quote_literal('l' || n), ', ') FROM generate_series(1, 200) n));
END $$;
-- The tables are so small that a scan would often be cheaper.
SET enable_seqscan = off;
SET enable_sort = off;
