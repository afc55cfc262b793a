-- The schema of the search for cliffs. Its database has a locale. A statement with `t` in braces runs for each of the three tables.
CREATE EXTENSION pg_trgm;
CREATE EXTENSION ltree;
CREATE EXTENSION btree_gist;

-- Each row has a position between 1000 and 9999. Most columns rise with the position and spell its digits, so that the grammar can write
-- the value of any row as a literal. One text in ten is in upper case, which makes the order of the locale differ from that of the bytes.
CREATE TABLE source AS
SELECT p AS position,
    CASE WHEN p % 10 = 7 THEN 'KEY_' ELSE 'key_' END || p AS key,
    ('0000' || p || '-0000-0000-0000-000000000000')::uuid AS id,
    (p || '-01-01')::timestamptz AS at,
    present::bigint AS number,
    present::numeric(8, 2) AS amount,
    (CASE WHEN p % 10 = 7 THEN 'KEY_' ELSE 'key_' END || present)::varchar(20) AS name,
    ('key_' || present) COLLATE "C" AS code,
    ('fd00:' || present || '::1')::inet AS address,
    present AS spare,
    present AS distance,
    CASE p % 900 WHEN 1 THEN 'open' WHEN 2 THEN 'Lost' WHEN 3 THEN NULL ELSE 'done' END AS status,
    CASE p % 900 WHEN 4 THEN true WHEN 5 THEN NULL ELSE false END AS flag,
    CASE p % 900 WHEN 6 THEN ARRAY[]::int[] ELSE ARRAY[p, p / 10] END AS tags,
    jsonb_build_object('ref', 'key_' || present, 'list', jsonb_build_array(p / 10)) AS doc,
    int4range(p, p + p % 3 + 1) AS span,
    ('top.a' || p / 10 || '.b' || p)::ltree AS path
FROM generate_series(1000, 9999) p, LATERAL (SELECT CASE WHEN p % 900 > 0 THEN p END AS present) nullable;

CREATE TABLE by_text (LIKE source, PRIMARY KEY (key), UNIQUE (id), UNIQUE (at));
CREATE TABLE by_uuid (LIKE source, PRIMARY KEY (id), UNIQUE (key), UNIQUE (at));
CREATE TABLE by_time (LIKE source, PRIMARY KEY (key, at), UNIQUE (id, at), UNIQUE (at)) PARTITION BY RANGE (at);
CREATE TABLE by_time_1 PARTITION OF by_time FOR VALUES FROM (MINVALUE) TO ('1005-01-01');
CREATE TABLE by_time_2 PARTITION OF by_time FOR VALUES FROM ('1005-01-01') TO ('5005-01-01');
CREATE TABLE by_time_3 PARTITION OF by_time DEFAULT;
INSERT INTO {t} SELECT * FROM source;
DROP TABLE source;

-- The columns `spare`, `status` and `flag` are left to the partial indexes that the grammar creates.
CREATE INDEX ON {t} (number DESC);
CREATE INDEX ON {t} (amount, id);
CREATE INDEX ON {t} (name);
CREATE INDEX ON {t} (code);
CREATE INDEX ON {t} (address);
CREATE INDEX ON {t} (lower(name) text_pattern_ops);
CREATE INDEX ON by_text ((doc->>'ref'));
CREATE INDEX ON by_text USING gin (tags);
CREATE INDEX ON by_text USING gin (doc jsonb_path_ops);
CREATE INDEX ON by_text USING gin (name gin_trgm_ops);
CREATE INDEX ON by_text USING gist (span);
CREATE INDEX ON by_text USING gist (path);
CREATE INDEX ON by_text USING gist (distance);

-- The sequence counts the calls of these two functions. The second is so cheap that it is the first filter of a scan. It therefore
-- counts the rows that a routine reads, which EXPLAIN does not show.
CREATE SEQUENCE calls;
CREATE FUNCTION stable(value anyelement) RETURNS anyelement LANGUAGE plpgsql STABLE AS $$ BEGIN PERFORM nextval('calls'); RETURN value; END $$;
CREATE FUNCTION seen(int) RETURNS bool LANGUAGE plpgsql STABLE COST 0.001 AS $$ BEGIN RETURN nextval('calls') > 0; END $$;

CREATE ROLE reader;
GRANT USAGE ON SEQUENCE calls TO reader;
GRANT SELECT ON {t} TO reader;
ALTER TABLE {t} ENABLE ROW LEVEL SECURITY;
