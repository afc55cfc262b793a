-- Every value follows from its row's number. `rows` is the number of events.
CREATE FUNCTION pg_temp.pick(n bigint, salt int, choices int) RETURNS int IMMUTABLE LANGUAGE sql RETURN abs(hashint8(n * 31 + salt) % choices);
CREATE FUNCTION pg_temp.word(n int) RETURNS text IMMUTABLE LANGUAGE sql
    RETURN translate(substr(md5(n::text), 1, 4 + n % 5), '0123456789', 'oilrnstuhm');
INSERT INTO users
SELECT g, initcap(pg_temp.word(g)) || '.' || g || '@' || (ARRAY['mail', 'post', 'corp', 'school'])[1 + pg_temp.pick(g, 1, 4)] || g % 40 || '.example',
    ' ' || pg_temp.word(pg_temp.pick(g, 2, 900)) || ' ' || pg_temp.word(pg_temp.pick(g, 3, 4000)),
    (ARRAY['US', 'DE', 'FR', 'GB', 'BR', 'IN', 'JP', NULL])[1 + pg_temp.pick(g, 4, 8)], initcap(pg_temp.word(pg_temp.pick(g, 5, 300))),
    '+1 (' || 200 + g % 700 || ') 555-' || lpad((g % 10000)::text, 4, '0'), date '1950-01-01' + pg_temp.pick(g, 6, 20000),
    timestamptz '2024-01-01Z' + pg_temp.pick(g, 7, 31000000) * interval '1 second',
    jsonb_build_object('tier', (ARRAY['free', 'plus', 'pro'])[1 + g % 3], 'newsletter', g % 5 = 0)
FROM generate_series(1, $rows / 20 + 10) g;
INSERT INTO products
SELECT g, pg_temp.word(g) || ' ' || pg_temp.word(g % 50), 'category ' || g % 24, initcap(pg_temp.word(g % 130)), (99 + pg_temp.pick(g, 1, 30000)) / 100.0,
    pg_temp.pick(g, 2, 9000) / 1000.0, ARRAY[pg_temp.word(g % 17), pg_temp.word(20 + g % 41)]
FROM generate_series(1, 2000) g;
INSERT INTO orders
SELECT g, 1 + pg_temp.pick(g, 1, $rows / 20 + 10), (ARRAY['placed', 'shipped', 'completed', 'completed', 'returned'])[1 + pg_temp.pick(g, 2, 5)],
    (ARRAY['web', 'iOS', 'Android', 'store', ''])[1 + pg_temp.pick(g, 3, 5)], CASE WHEN g % 6 = 0 THEN 'SAVE' || 5 * (1 + g % 7) END, ordered_at,
    CASE WHEN g % 9 > 0 THEN ordered_at + pg_temp.pick(g, 4, 700000) * interval '1 second' END, cents / 100.0, 0.5 + pg_temp.pick(g, 5, 1000000) / 1e6,
    cents, (cents / 100.0)::numeric(12, 2)::text
FROM generate_series(1, $rows / 2) g,
    LATERAL (SELECT timestamptz '2025-01-01Z' + g::bigint * 62000000 / $rows * interval '1 second', 100 + pg_temp.pick(g, 6, 90000)) made(ordered_at, cents);
INSERT INTO order_items
SELECT 1 + pg_temp.pick(g, 1, $rows / 2), 1 + pg_temp.pick(g, 2, 2000), 1 + pg_temp.pick(g, 3, 5), (99 + pg_temp.pick(g, 4, 30000)) / 100.0,
    nullif(pg_temp.pick(g, 5, 8), 0) * 0.025
FROM generate_series(1, $rows) g;
INSERT INTO events
SELECT g, CASE WHEN g / 8 % 10 > 0 THEN 1 + pg_temp.pick(g / 8, 1, $rows / 20 + 10) END, md5((g / 8)::text)::uuid,
    timestamptz '2025-01-01Z' + g::bigint * 31000000 / $rows * interval '1 second',
    (ARRAY['page_view', 'page_view', 'page_view', 'search', 'add_to_cart', 'checkout', 'purchase'])[1 + pg_temp.pick(g, 2, 7)],
    'https://shop.example/' || (ARRAY['products', 'blog', 'help', 'Account'])[1 + pg_temp.pick(g, 3, 4)] || '/' || pg_temp.pick(g, 4, 20000)
        || CASE WHEN g % 3 = 0 THEN '?utm_source=' || pg_temp.word(pg_temp.pick(g, 5, 12)) || '&utm_campaign=c' || pg_temp.pick(g, 6, 60) ELSE '' END,
    CASE WHEN g % 4 > 0 THEN 'https://www.' || pg_temp.word(pg_temp.pick(g, 7, 500)) || '.example/' || pg_temp.word(pg_temp.pick(g, 8, 400)) END,
    'Mozilla/5.0 (' || (ARRAY['Windows NT 10.0', 'iPhone; CPU OS 18', 'Linux; Android 15', 'Macintosh', 'compatible; Crawlbot'])[1 + pg_temp.pick(g / 8, 9, 5)]
        || ') Browser/' || 100 + pg_temp.pick(g / 8, 10, 40) || '.0',
    CASE WHEN g % 5 = 0 THEN initcap(pg_temp.word(pg_temp.pick(g, 11, 3000))) || ' ' || pg_temp.word(pg_temp.pick(g, 12, 200)) END,
    pg_temp.pick(g, 13, 60000), pg_temp.pick(g, 14, 100000) / 1000.0,
    jsonb_build_object('value', pg_temp.pick(g, 15, 50000) / 100.0::float8, 'variant', chr(65 + g % 3), 'is_new', g % 7 = 0, 'position', g % 20,
        'device', jsonb_build_object('os', (ARRAY['ios', 'android', 'windows', 'macos'])[1 + pg_temp.pick(g / 8, 16, 4)], 'width', 320 + g % 1600))
FROM generate_series(1, $rows) g;
