-- revenue_by_month
SELECT date_trunc('month', ordered_at) AS month, count(*), sum(total), round(avg(total), 2) FROM orders WHERE status <> 'returned' GROUP BY 1 ORDER BY 1;
-- revenue_by_month_label
SELECT to_char(ordered_at, 'YYYY-MM') AS month, sum(total) FROM orders GROUP BY 1 ORDER BY 1;
-- local_days
SELECT (ordered_at AT TIME ZONE 'America/Chicago')::date AS day, count(*) FROM orders GROUP BY 1 ORDER BY 1;
-- weekday_heat_map
SELECT extract(isodow FROM happened_at)::int, extract(hour FROM happened_at)::int, count(*) FROM events GROUP BY 1, 2 ORDER BY 1, 2;
-- weeks_from_sunday
SELECT (date_trunc('week', ordered_at + interval '1 day') - interval '1 day')::date, count(DISTINCT user_id) FROM orders GROUP BY 1 ORDER BY 1;
-- epoch_buckets
SELECT floor(extract(epoch FROM happened_at) / 86400) * 86400 AS time, name, avg(score) FROM events GROUP BY 1, 2 ORDER BY 1, 2;
-- hours_to_ship
SELECT channel, round(avg(extract(epoch FROM shipped_at - ordered_at) / 3600)::numeric, 2) FROM orders GROUP BY 1 ORDER BY 1;
-- late_shipments
SELECT status, count(*) FILTER (WHERE shipped_at > ordered_at + interval '3 days'), count(*) FILTER (WHERE shipped_at IS NULL) FROM orders GROUP BY 1 ORDER BY 1;
-- days_to_ship
SELECT shipped_at::date - ordered_at::date AS days, count(*) FROM orders GROUP BY 1 ORDER BY 1;
-- age_groups
SELECT (extract(year FROM age(o.ordered_at::date, u.born)) / 10)::int AS decade, sum(o.total) FROM orders o JOIN users u ON u.id = o.user_id GROUP BY 1 ORDER BY 1;
-- cents_to_dollars
SELECT status, sum((cents / 100.0)::numeric(16, 2)) FROM orders GROUP BY 1 ORDER BY 1;
-- converted_revenue
SELECT channel, round(sum(total / nullif(rate, 0)), 2), sum(round(total * rate, 2)) FROM orders GROUP BY 1 ORDER BY 1;
-- net_revenue
SELECT p.category, sum(i.quantity * i.price * (1 - coalesce(i.discount, 0))) FROM order_items i JOIN products p ON p.id = i.product_id GROUP BY 1 ORDER BY 1;
-- margin_shares
SELECT p.brand, round(100.0 * sum(i.price - p.price * 0.6) / nullif(sum(i.price), 0), 1) FROM order_items i JOIN products p ON p.id = i.product_id GROUP BY 1 ORDER BY 1;
-- capped_amounts
SELECT channel, sum(least(total, 500)), sum(greatest(total - 500, 0)) FROM orders GROUP BY 1 ORDER BY 1;
-- price_histogram
SELECT floor(total / 50) * 50 AS bin, count(*) FROM orders GROUP BY 1 ORDER BY 1;
-- size_classes
SELECT CASE WHEN total < 50 THEN 'small' WHEN total < 300 THEN 'medium' ELSE 'large' END, count(*), sum(total) FROM orders GROUP BY 1 ORDER BY 1;
-- staged_amounts
SELECT status, sum(nullif(trim(raw_amount), '')::numeric(12, 2)) FROM orders GROUP BY 1 ORDER BY 1;
-- logarithmic_scores
SELECT name, avg(ln(duration + 1.0::float8)), avg(sqrt(score)), avg(power(score, 2)), max(exp(score / 100)) FROM events GROUP BY 1 ORDER BY 1;
-- pivot_by_status
SELECT date_trunc('quarter', ordered_at), sum(CASE WHEN status = 'placed' THEN total ELSE 0 END), sum(CASE WHEN status = 'shipped' THEN total ELSE 0 END),
    sum(CASE WHEN status = 'completed' THEN total ELSE 0 END), sum(CASE WHEN status = 'returned' THEN total ELSE 0 END) FROM orders GROUP BY 1 ORDER BY 1;
-- conversion_rates
SELECT date_trunc('month', happened_at), count(DISTINCT session_id) FILTER (WHERE name = 'purchase')::float8 / count(DISTINCT session_id) FROM events GROUP BY 1 ORDER BY 1;
-- cleaned_channels
SELECT coalesce(nullif(lower(trim(channel)), ''), 'unknown'), upper(status), count(*) FROM orders GROUP BY 1, 2 ORDER BY 1, 2;
-- mail_domains
SELECT split_part(lower(u.email), '@', 2) AS domain, sum(o.total) FROM orders o JOIN users u ON u.id = o.user_id GROUP BY 1 ORDER BY 2 DESC LIMIT 10;
-- page_paths
SELECT lower(split_part(replace(page, 'https://shop.example', ''), '?', 1)) AS path, count(*) FROM events GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10;
-- campaign_sources
SELECT substring(page FROM 'utm_source=([^&]+)') AS source, count(*) FROM events GROUP BY 1 ORDER BY 1;
-- referring_hosts
SELECT regexp_replace(referrer, '^https?://(www\.)?([^/]+).*$', '\2') AS host, count(*) FROM events GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10;
-- masked_paths
SELECT regexp_replace(split_part(page, '?', 1), '[0-9]+', ':id', 'g') AS route, count(*), avg(duration) FROM events GROUP BY 1 ORDER BY 1;
-- device_classes
SELECT CASE WHEN agent ILIKE '%bot%' THEN 'bot' WHEN agent ILIKE '%iphone%' OR agent ILIKE '%android%' THEN 'mobile' ELSE 'desktop' END, count(*) FROM events GROUP BY 1 ORDER BY 1;
-- pages_containing
SELECT count(*) FROM events WHERE lower(page) LIKE '%account%' AND referrer NOT ILIKE '%mail%';
-- pages_matching
SELECT name, count(*) FROM events WHERE page ~ '/(blog|help)/[0-9]*77' GROUP BY 1 ORDER BY 1;
-- query_strings
SELECT strpos(page, '?') > 0 AS has_query, starts_with(page, 'https://shop.example/p'), count(*), max(right(page, 3)) FROM events GROUP BY 1, 2 ORDER BY 1, 2;
-- search_terms
SELECT term, count(*) FROM (SELECT unnest(string_to_array(lower(search), ' ')) AS term FROM events) terms GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10;
-- sales_by_tag
SELECT tag, sum(i.quantity) FROM order_items i JOIN products p ON p.id = i.product_id CROSS JOIN unnest(p.tags) AS t(tag) GROUP BY 1 ORDER BY 1;
-- surrogate_keys
SELECT count(DISTINCT md5(coalesce(order_id::text, '_null_') || '-' || coalesce(product_id::text, '_null_'))) FROM order_items;
-- combined_labels
SELECT concat(status, ' / ', channel) || ' / ' || coalesce(coupon, 'none') AS label, count(*) FROM orders GROUP BY 1 ORDER BY 1;
-- experiment_results
SELECT properties ->> 'variant', count(*), round(avg((properties ->> 'value')::numeric(10, 2)), 2) FROM events WHERE name = 'purchase' GROUP BY 1 ORDER BY 1;
-- screens_by_system
SELECT properties -> 'device' ->> 'os', max((properties -> 'device' ->> 'width')::int), sum((properties ->> 'position')::int) FROM events GROUP BY 1 ORDER BY 1;
-- new_visitors
SELECT name, count(*) FROM events WHERE (properties ->> 'is_new')::boolean AND (properties ->> 'value')::float8 > 100 GROUP BY 1 ORDER BY 1;
-- revenue_by_tier
SELECT u.attributes ->> 'tier', u.country, sum(o.total) FROM orders o LEFT JOIN users u ON u.id = o.user_id GROUP BY 1, 2 ORDER BY 1, 2;
-- duration_percentiles
SELECT name, percentile_cont(0.5) WITHIN GROUP (ORDER BY duration), percentile_cont(0.9) WITHIN GROUP (ORDER BY duration),
    percentile_cont(0.99) WITHIN GROUP (ORDER BY duration) FROM events GROUP BY 1 ORDER BY 1;
-- order_quartiles
SELECT channel, percentile_disc(ARRAY[0.25, 0.5, 0.75]) WITHIN GROUP (ORDER BY cents) FROM orders GROUP BY 1 ORDER BY 1;
-- usual_quantities
SELECT product_id % 10, mode() WITHIN GROUP (ORDER BY quantity) FROM order_items GROUP BY 1 ORDER BY 1;
-- column_profile
SELECT count(*), count(coupon), count(DISTINCT user_id), count(DISTINCT channel), min(total), max(total), round(stddev_samp(total), 4), min(ordered_at), max(shipped_at) FROM orders;
-- outliers
SELECT count(*) FROM (SELECT (score - avg(score) OVER (PARTITION BY name)) / stddev(score) OVER (PARTITION BY name) AS z FROM events) scored WHERE abs(z) > 1.5;
-- unique_test
SELECT count(*) FROM (SELECT order_id, product_id FROM order_items GROUP BY 1, 2 HAVING count(*) > 1) duplicates;
-- relationships_test
SELECT count(*) FROM order_items child LEFT JOIN orders parent ON parent.id = child.order_id WHERE parent.id IS NULL;
-- accepted_values_test
SELECT name, count(*) FROM events WHERE name NOT IN ('page_view', 'search', 'add_to_cart', 'checkout') GROUP BY 1 ORDER BY 1;
-- latest_order
SELECT status, count(*), sum(total) FROM (SELECT *, row_number() OVER (PARTITION BY user_id ORDER BY ordered_at DESC) AS n FROM orders) ranked WHERE n = 1 GROUP BY 1 ORDER BY 1;
-- landing_pages
SELECT split_part(page, '/', 4), count(*) FROM (SELECT DISTINCT ON (session_id) page FROM events ORDER BY session_id, happened_at) firsts GROUP BY 1 ORDER BY 1;
-- first_touch
SELECT channel, count(*) FROM (SELECT (array_agg(channel ORDER BY ordered_at))[1] AS channel FROM orders GROUP BY user_id) firsts GROUP BY 1 ORDER BY 1;
-- customer_mart
WITH spending AS (SELECT user_id, min(ordered_at) AS first_order, max(ordered_at) AS last_order, count(*) AS orders, sum(total) AS value FROM orders GROUP BY 1)
SELECT u.country, count(*), sum(coalesce(s.value, 0)), max(s.last_order), sum(s.orders) FROM users u LEFT JOIN spending s ON s.user_id = u.id GROUP BY 1 ORDER BY 1;
-- cohorts
SELECT date_trunc('month', u.signed_up), (extract(year FROM o.ordered_at) - extract(year FROM u.signed_up)) * 12 + extract(month FROM o.ordered_at) - extract(month FROM u.signed_up),
    count(DISTINCT u.id) FROM users u JOIN orders o ON o.user_id = u.id GROUP BY 1, 2 ORDER BY 1, 2;
-- value_quintiles
SELECT quintile, min(value), max(value) FROM (SELECT sum(total) AS value, ntile(5) OVER (ORDER BY sum(total), user_id) AS quintile FROM orders GROUP BY user_id) q GROUP BY 1 ORDER BY 1;
-- days_between_orders
SELECT round(avg(gap), 2) FROM (SELECT ordered_at::date - lag(ordered_at::date) OVER (PARTITION BY user_id ORDER BY ordered_at) AS gap FROM orders) gaps;
-- running_spend
SELECT count(*) FROM (SELECT sum(total) OVER (PARTITION BY user_id ORDER BY ordered_at ROWS UNBOUNDED PRECEDING) AS spent FROM orders) running WHERE spent > 3000;
-- next_steps
SELECT name, following, count(*) FROM (SELECT name, lead(name) OVER (PARTITION BY session_id ORDER BY happened_at) AS following FROM events) steps GROUP BY 1, 2 ORDER BY 1, 2;
-- session_lengths
SELECT pages, count(*), round(avg(seconds)::numeric, 1) FROM (SELECT count(*) FILTER (WHERE name = 'page_view') AS pages, extract(epoch FROM max(happened_at) - min(happened_at)) AS seconds
    FROM events GROUP BY session_id HAVING bool_or(name = 'search')) sessions GROUP BY 1 ORDER BY 1;
-- best_per_category
SELECT category, title, revenue FROM (SELECT p.category, p.title, sum(i.quantity * i.price) AS revenue, rank() OVER (PARTITION BY p.category ORDER BY sum(i.quantity * i.price) DESC) AS place
    FROM order_items i JOIN products p ON p.id = i.product_id GROUP BY 1, 2) ranked WHERE place <= 2 ORDER BY 1, 3 DESC;
-- subtotals
SELECT u.country, o.channel, grouping(u.country, o.channel), sum(o.total) FROM orders o JOIN users u ON u.id = o.user_id GROUP BY ROLLUP (u.country, o.channel) ORDER BY 3, 1, 2;
-- date_spine
SELECT day::date, coalesce(sum(o.total), 0) FROM generate_series(timestamp '2025-01-01', timestamp '2025-12-31', interval '1 day') AS spine(day)
    LEFT JOIN orders o ON o.ordered_at::date = day::date GROUP BY 1 ORDER BY 1;
-- bought_together
SELECT a.product_id % 24, b.product_id % 24, count(*) FROM order_items a JOIN order_items b ON a.order_id = b.order_id AND a.product_id < b.product_id GROUP BY 1, 2 ORDER BY 3 DESC, 1, 2 LIMIT 10;
-- browsers_without_orders
SELECT count(DISTINCT e.user_id) FROM events e WHERE NOT EXISTS (SELECT 1 FROM orders o WHERE o.user_id = e.user_id AND o.coupon IS NOT NULL);
-- above_own_average
SELECT count(*) FROM orders o WHERE total > 1.5 * (SELECT avg(total) FROM orders own WHERE own.user_id = o.user_id);
-- slowest_events
SELECT id, page, agent, properties ->> 'variant' FROM events ORDER BY duration DESC, id LIMIT 20;
-- filter_values
SELECT DISTINCT agent FROM events ORDER BY 1 LIMIT 1000;
-- channel_lists
SELECT channels, count(*) FROM (SELECT string_agg(DISTINCT channel, ',' ORDER BY channel) AS channels FROM orders GROUP BY user_id) lists GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 5;
