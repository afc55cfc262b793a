-- Deterministic data for the year 2025, generated in PostgreSQL. Each $name is a number of rows. One subscription in 5,000 ends at 'infinity'.
CREATE FUNCTION pg_temp.pick(n bigint, salt int, choices bigint) RETURNS int LANGUAGE sql IMMUTABLE
    AS 'SELECT abs(hashint8extended(n, salt) % choices)::int';
CREATE FUNCTION pg_temp.skew(n bigint, salt int, choices bigint) RETURNS int LANGUAGE sql IMMUTABLE
    AS 'SELECT least(pg_temp.pick(n, salt, choices), pg_temp.pick(n, salt + 100, choices))';
CREATE FUNCTION pg_temp.key(kind text, n bigint) RETURNS uuid LANGUAGE sql IMMUTABLE AS 'SELECT md5(kind || n::text)::uuid';
CREATE FUNCTION pg_temp.moment(n bigint, total bigint) RETURNS timestamptz LANGUAGE sql IMMUTABLE
    AS 'SELECT to_timestamp(1735689600 + (n - 1) * 31536000 / total)';

INSERT INTO plans
SELECT pg_temp.key('plan', n), (ARRAY['starter', 'pro', 'scale', 'enterprise'])[1 + n / 2] || (ARRAY[' monthly', ' yearly'])[1 + n % 2],
    (ARRAY[interval '1 month', '1 year'])[1 + n % 2], (9.5 + 20 * (n / 2)) * (1 + 9 * (n % 2))
FROM generate_series(0, 7) n;

INSERT INTO customers
SELECT pg_temp.key('customer', n), 'billing' || n || '@company' || pg_temp.skew(n, 1, 300) || '.example',
    (ARRAY['US', 'DE', 'GB', 'FR', 'JP', 'BR', 'IN', 'CA', 'AU', 'NL', 'SE', NULL])[1 + pg_temp.skew(n, 2, 12)],
    (ARRAY['beta', 'vip', 'partner', 'startup', 'nonprofit'])[1 + pg_temp.pick(n, 3, 5):1 + pg_temp.pick(n, 4, 5)],
    jsonb_build_object('industry', 'industry ' || pg_temp.skew(n, 5, 15), 'employees', 1 + pg_temp.skew(n, 6, 2000),
        'utm', jsonb_build_object('source', (ARRAY['search', 'ads', 'referral', 'event', NULL])[1 + pg_temp.skew(n, 7, 5)])),
    pg_temp.pick(n, 8, 3) > 0, pg_temp.moment(n, $customers), CASE WHEN pg_temp.pick(n, 9, 25) = 0 THEN timestamptz '2026-01-05Z' END
FROM generate_series(1, $customers) n;

INSERT INTO subscriptions
SELECT pg_temp.key('subscription', n), pg_temp.key('customer', 1 + pg_temp.pick(n, 10, $customers)), pg_temp.key('plan', pg_temp.skew(n, 11, 8)),
    (ARRAY['active', 'canceled', 'trialing', 'past_due'])[1 + pg_temp.skew(n, 12, 4)]::subscription_status, 1 + pg_temp.skew(n, 13, 50),
    (ARRAY[NULL, 0, 0.1, 0.125, 0.25])[1 + pg_temp.skew(n, 14, 5)], (ARRAY[NULL, interval '14 days', '1 month'])[1 + pg_temp.pick(n, 15, 3)],
    pg_temp.moment(n, $subscriptions),
    CASE WHEN n % 5000 = 7 THEN 'infinity' ELSE pg_temp.moment(n, $subscriptions) + (30 + pg_temp.pick(n, 16, 700)) * interval '1 day' END
FROM generate_series(1, $subscriptions) n;

INSERT INTO invoices
SELECT pg_temp.key('invoice', n), pg_temp.key('customer', 1 + pg_temp.pick(s, 10, $customers)),
    CASE WHEN pg_temp.pick(n, 18, 20) > 0 THEN pg_temp.key('subscription', s) END, status,
    (ARRAY['USD', 'EUR', 'GBP', 'JPY'])[1 + pg_temp.skew(n, 19, 4)], total, trim_scale(total * (ARRAY[0, 0.19, 0.077, NULL])[1 + pg_temp.pick(n, 20, 4)]),
    0.8 + pg_temp.pick(n, 21, 4000) / 1e4::float8, issued, issued::date + 30,
    CASE WHEN status = 'paid' THEN issued + pg_temp.skew(n, 22, 4000000) * interval '1 second' END,
    CASE WHEN status <> 'draft' THEN jsonb_build_object('method', (ARRAY['card', 'sepa', 'ach', 'wire'])[1 + pg_temp.skew(n, 23, 4)],
        'attempts', 1 + pg_temp.skew(n, 24, 4), 'card', jsonb_build_object('brand', (ARRAY['visa', 'mastercard', 'amex'])[1 + pg_temp.skew(n, 25, 3)])) END
FROM (
    SELECT n, 1 + pg_temp.skew(n, 17, $subscriptions) AS s, pg_temp.moment(n, $invoices) AS issued, pg_temp.skew(n, 26, 200000) * 0.01 AS total,
        (ARRAY['paid', 'paid', 'paid', 'open', 'void', 'draft', 'uncollectible'])[1 + pg_temp.skew(n, 27, 7)]::invoice_status AS status
    FROM generate_series(1, $invoices) n
) drawn;

INSERT INTO usage_records
SELECT n, pg_temp.key('subscription', 1 + pg_temp.skew(n, 28, $subscriptions)), pg_temp.moment(n, $usage_records),
    (ARRAY['api_calls', 'storage_gb', 'egress_gb', 'build_minutes', 'emails', 'seats'])[1 + pg_temp.skew(n, 29, 6)],
    trim_scale(pg_temp.skew(n, 30, 1000000) * 0.001), pg_temp.skew(n, 31, 600000) * interval '1 millisecond',
    CASE WHEN pg_temp.pick(n, 32, 40) > 0 THEN pg_temp.skew(n, 33, 16000) / 8.0 END, inet '10.0.0.0' + pg_temp.skew(n, 34, 3000),
    (ARRAY[1, 2, 3, 4])[1 + pg_temp.pick(n, 35, 4):1 + pg_temp.pick(n, 36, 4)],
    jsonb_build_object('region', 'region-' || pg_temp.skew(n, 37, 8), 'billable', pg_temp.pick(n, 38, 10) > 0)
FROM generate_series(1, $usage_records) n;
