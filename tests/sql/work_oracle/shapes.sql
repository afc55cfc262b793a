-- Queries that run before the generated ones, once for each large table. Each takes one line and determines the order of its rows.

-- Order and limit through joins.
SELECT x.id, x.email, y.v FROM {t} x JOIN item y ON y.id = x.parent ORDER BY x.made DESC, x.id LIMIT 15
SELECT x.id, y.email FROM {t} x LEFT JOIN {t} y ON y.id = x.hot ORDER BY x.id LIMIT 15
SELECT x.id FROM {t} x WHERE EXISTS (SELECT FROM item y WHERE y.id = x.parent) ORDER BY x.made DESC, x.id LIMIT 15
SELECT count(*) FROM (SELECT x.v, y.b FROM {t} x JOIN item y ON y.id = x.parent LIMIT 15) s

-- Lookups by any condition that an index answers, in any input.
SELECT count(*), sum(y.v) FROM few x JOIN {t} y ON y.parent = x.id
SELECT count(*), sum(y.v) FROM few x JOIN {t} y ON y.made > x.made AND y.made <= x.made + interval '3 minutes'
SELECT count(*), sum(y.v) FROM few x JOIN {t} y ON y.span @> x.id::bigint
SELECT count(*), sum(y.v) FROM few x JOIN {t} y ON y.tags @> ARRAY[x.id]
SELECT count(*), sum(y.v) FROM few x JOIN {t} y ON y.id = ANY (ARRAY[x.id, x.parent])
SELECT count(*), sum(y.v) FROM few x JOIN {t} y ON y.id = x.parent OR y.k = x.k
SELECT count(*), sum(y.v) FROM few x JOIN {t} y ON lower(y.email) = lower(x.email)
SELECT count(*), sum(y.v) FROM few x JOIN (SELECT id, v FROM {t} UNION ALL SELECT id, v FROM item) y ON y.id = x.id

-- Joins of so many rows that the columnar engine is considered. It should run only the first.
SELECT count(*), sum(y.v) FROM item x JOIN {t} y ON y.b = x.b WHERE x.id <= 10000
SELECT count(*), sum(y.v) FROM item x JOIN {t} y ON y.made > x.made AND y.made <= x.made + interval '3 minutes' WHERE x.id <= 250
SELECT count(*), sum(y.v) FROM item x JOIN {t} y ON y.id BETWEEN x.parent AND x.parent + 1 WHERE x.id <= 250
SELECT count(*), sum(y.v) FROM item x JOIN {t} y ON y.span && x.span WHERE x.id <= 250
SELECT count(*), sum(y.v) FROM item x JOIN {t} y ON y.tags && ARRAY[x.parent] WHERE x.id <= 250

-- Scans. A ctid is unique only within a partition.
SELECT id FROM {t} WHERE lower(email) IN ('user12', 'user345') ORDER BY id
SELECT id FROM {t} ORDER BY lower(email) LIMIT 15
SELECT min(lower(email)), max(lower(email)) FROM {t}
SELECT min(made), max(made) FROM {t}
SELECT id FROM {t} ORDER BY parent LIMIT 15
SELECT sum(id) FROM {t} WHERE ctid = ANY (ARRAY(SELECT ctid FROM {t} WHERE id < 15)) AND id + 0 < 15
SELECT count(*), sum(v) FROM {t} WHERE ctid >= '(0,0)' AND ctid < '(1000000,0)'
SELECT count(*) FROM item WHERE ctid >= '(1000000,0)'
SELECT id FROM {t} WHERE span && ANY (ARRAY[int8range(5, 9), NULL, int8range(7, 30)]) ORDER BY id
SELECT id FROM {t} WHERE tags IN (ARRAY[5, -6], ARRAY[9, -10], ARRAY[-9, 8]) ORDER BY id

-- Conditions through views.
SELECT id, v FROM {t}_ranked WHERE k = 123 ORDER BY id
SELECT id, v FROM {t}_latest WHERE k = 123
SELECT sum(x.v + y.n) FROM item x JOIN {t}_totals y ON y.k = x.k WHERE x.k = 123
SELECT x.id, y.v FROM few x JOIN {t}_divided y ON y.id = x.id ORDER BY x.id
SELECT x.id, y.v FROM few x LEFT JOIN {t}_cast y ON y.id + 0 = x.id ORDER BY x.id

-- Operators over sorted input.
SELECT id FROM (SELECT id FROM {t} UNION ALL SELECT id FROM item) s ORDER BY id DESC LIMIT 15
SELECT k, n, v FROM {t}_totals ORDER BY k LIMIT 15
SELECT DISTINCT k FROM {t} ORDER BY k LIMIT 15
SELECT id, lag(v) OVER (ORDER BY id) FROM {t} ORDER BY id LIMIT 15
SELECT id FROM {t} ORDER BY k, email, id LIMIT 15
SELECT count(*), sum(x.v * y.b) FROM item x JOIN {t} y ON y.id = x.id
SELECT count(*), count(x.id), sum(y.v) FROM {t} x FULL JOIN item y ON y.parent = x.id
SELECT count(*) FROM (SELECT x.v, y.b FROM {t} x FULL JOIN item y ON y.id = x.id LIMIT 15) s

-- Windows that end early, or forget rows.
SELECT id, r FROM (SELECT id, dense_rank() OVER (ORDER BY k) AS r FROM {t}) s WHERE r <= 3 ORDER BY id
SELECT id FROM (SELECT id, count(a) OVER (ORDER BY id) AS n FROM {t}) s WHERE n = 52 ORDER BY id
SELECT sum(id * n) FROM (SELECT id, sum(v) OVER (ORDER BY k GROUPS 2 PRECEDING EXCLUDE TIES) AS n FROM {t}) s

-- Lookups of repeated keys.
SELECT sum(x.v * y.v) FROM item x JOIN {t} y ON y.id = x.d WHERE x.id < 500
SELECT sum(x.v * y.v) FROM item x, LATERAL (SELECT max(v) AS v FROM {t} WHERE k = x.d) y WHERE x.id < 500
