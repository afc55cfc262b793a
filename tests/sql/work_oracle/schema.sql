-- Three large tables with the same columns and indexes: a plain one, a partitioned one, and one under a policy.
-- A statement with `t` in braces runs for each of them. Only `v` differs between their rows.
CREATE TABLE item (
    id int PRIMARY KEY,
    k int,           -- rises with id, ten rows for each value
    parent int,      -- another id, scattered
    hot int,         -- another id, mostly a low one
    a int,           -- 50 values, mostly the low ones
    b int NOT NULL,  -- 503 values, evenly
    made timestamp,  -- rises with id, with ties
    email text,
    tags int[],
    span int8range,
    code text,       -- no number in one row of 1,000, which the policy hides
    d int,           -- zero in the same rows
    v int
);
CREATE TABLE guarded (LIKE item, PRIMARY KEY (id));
CREATE TABLE parted (LIKE item, PRIMARY KEY (id)) PARTITION BY RANGE (id);
CREATE TABLE parted_1 PARTITION OF parted FOR VALUES FROM (MINVALUE) TO ({groups});
CREATE TABLE parted_2 PARTITION OF parted FOR VALUES FROM ({groups}) TO ({half});
CREATE TABLE parted_3 PARTITION OF parted FOR VALUES FROM ({half}) TO (MAXVALUE);
INSERT INTO {t}
SELECT g, CASE WHEN g % 41 > 0 THEN g / 10 END, CASE WHEN g % 13 > 0 THEN 1 + g * 7919 % {rows} END,
    CASE WHEN g % 17 > 0 THEN 1 + p * p * p * {rows} / 1000000000000 END, CASE WHEN g % 53 > 0 THEN q * q * q / 20500000 END, g % 503,
    CASE WHEN g % 997 > 0 THEN timestamp '2024-01-01' + g / 2 * interval '1 minute' END, CASE WHEN g % 991 > 0 THEN 'User' || g END,
    CASE WHEN g % 19 > 0 THEN ARRAY[g::int, (-1 - g % 300)::int] END, int8range(g, g + 3),
    CASE WHEN g % 1000 = 777 THEN 'none' ELSE (g % 89)::text END, CASE WHEN g % 1000 = 777 THEN 0 ELSE 1 + g % 9 END, g * length('{t}') % 101
FROM (SELECT g, g * 104729 % 10007 AS p, g * 611 % 1009 AS q FROM generate_series(1::bigint, {rows}) g) numbers;
CREATE INDEX ON {t} (k);
CREATE INDEX ON {t} (parent) INCLUDE (v);
CREATE INDEX ON {t} (hot);
CREATE INDEX ON {t} (a, made DESC, id);
CREATE INDEX ON {t} (made DESC);
CREATE INDEX ON {t} (lower(email));
CREATE INDEX ON {t} (b, id) WHERE d = 1;
CREATE INDEX ON {t} USING gin (tags);
CREATE INDEX ON {t} USING gist (span);
CREATE TABLE few (LIKE item, PRIMARY KEY (id));
INSERT INTO few SELECT * FROM item WHERE id % {groups} = 41 OR id IN (991, 997);

CREATE ROLE reader;
GRANT SELECT ON item, guarded, parted, few TO reader;
GRANT CREATE ON SCHEMA public TO reader;
ALTER TABLE guarded ENABLE ROW LEVEL SECURITY;
CREATE POLICY visible ON guarded USING (id % 10 <> 7);

-- The policy applies in a view because it applies to the view's owner. All views but the last have the columns of the tables,
-- with a unique `id` and their own `v`.
SET ROLE reader;
CREATE VIEW {t}_divided AS SELECT {columns}, 1000 / d AS v FROM {t} x;
CREATE VIEW {t}_cast AS SELECT {columns}, code::int AS v FROM {t} x;
CREATE VIEW {t}_filled AS SELECT {columns}, coalesce(a, -1) AS v FROM {t} x WHERE b <> 5;
CREATE VIEW {t}_joined AS SELECT {columns}, y.v FROM {t} x LEFT JOIN item y ON y.id = x.parent;
CREATE VIEW {t}_counted AS SELECT {columns}, count(y.id) AS v FROM {t} x LEFT JOIN item y ON y.parent = x.id GROUP BY x.id;
CREATE VIEW {t}_ranked AS SELECT {columns}, row_number() OVER (PARTITION BY k ORDER BY id) AS v FROM {t} x;
CREATE VIEW {t}_latest AS SELECT DISTINCT ON (k) * FROM {t} ORDER BY k, id DESC;
CREATE VIEW {t}_halves AS SELECT * FROM {t} WHERE b < 250 UNION ALL SELECT * FROM item WHERE b >= 250;
CREATE VIEW {t}_totals AS SELECT k, count(*) AS n, sum(v) AS v FROM {t} GROUP BY k;
RESET ROLE;
