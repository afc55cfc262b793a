-- A comment of one word names the query below it.
--
-- In the style of Metabase's query builder: quoted and qualified names, expressions repeated in GROUP BY, subqueries called "source".

-- revenue_by_month
SELECT DATE_TRUNC('month', "public"."invoices"."issued_at") AS "issued_at", "public"."invoices"."currency" AS "currency", SUM("public"."invoices"."total") AS "sum"
FROM "public"."invoices" WHERE "public"."invoices"."status" = CAST('paid' AS "invoice_status")
GROUP BY DATE_TRUNC('month', "public"."invoices"."issued_at"), "public"."invoices"."currency"
ORDER BY DATE_TRUNC('month', "public"."invoices"."issued_at") ASC, "public"."invoices"."currency" ASC;

-- weeks_from_sunday
SELECT CAST((DATE_TRUNC('week', ("public"."invoices"."issued_at" + INTERVAL '1 day')) + INTERVAL '-1 day') AS date) AS "issued_at", COUNT(*) AS "count"
FROM "public"."invoices" GROUP BY CAST((DATE_TRUNC('week', ("public"."invoices"."issued_at" + INTERVAL '1 day')) + INTERVAL '-1 day') AS date) ORDER BY 1 ASC;

-- implicit_join
SELECT "customers__via__customer_id"."country" AS "customers__via__customer_id__country", SUM("public"."invoices"."tax") AS "sum", AVG("public"."invoices"."total") AS "avg"
FROM "public"."invoices" LEFT JOIN "public"."customers" AS "customers__via__customer_id" ON "public"."invoices"."customer_id" = "customers__via__customer_id"."id"
WHERE "customers__via__customer_id"."deleted_at" IS NULL AND "customers__via__customer_id"."is_business" = TRUE
GROUP BY "customers__via__customer_id"."country" ORDER BY "sum" DESC, 1 ASC;

-- share_unpaid
SELECT CAST(extract(quarter from "public"."invoices"."due_on") AS integer) AS "due_on",
    CAST(SUM(CASE WHEN "public"."invoices"."status" = 'open' OR "public"."invoices"."status" = 'uncollectible' THEN 1 ELSE 0.0 END) AS double precision)
        / NULLIF(CAST(COUNT(*) AS double precision), 0.0) AS "share"
FROM "public"."invoices" GROUP BY CAST(extract(quarter from "public"."invoices"."due_on") AS integer) ORDER BY 1 ASC;

-- binned_totals
SELECT FLOOR(("public"."invoices"."total" / 250.0)) * 250.0 AS "total", COUNT(*) AS "count", count(distinct "public"."invoices"."customer_id") AS "count_2"
FROM "public"."invoices" GROUP BY FLOOR(("public"."invoices"."total" / 250.0)) * 250.0 ORDER BY 1 ASC;

-- unfolded_json
SELECT "source"."brand" AS "payment → card → brand", COUNT(*) AS "count", AVG("source"."attempts") AS "avg"
FROM (
    SELECT ("public"."invoices"."payment" #>> array['card', 'brand']::text[])::text AS "brand",
        ("public"."invoices"."payment" #>> array['attempts']::text[])::decimal AS "attempts"
    FROM "public"."invoices"
) AS "source" GROUP BY "source"."brand" ORDER BY "source"."brand" ASC;

-- cumulative_sum
SELECT "source"."day" AS "paid_at", SUM(SUM("source"."converted")) OVER (ORDER BY "source"."day" ASC ROWS UNBOUNDED PRECEDING) AS "sum"
FROM (
    SELECT CAST("public"."invoices"."paid_at" AS date) AS "day", "public"."invoices"."total" * "public"."invoices"."exchange_rate" AS "converted"
    FROM "public"."invoices" WHERE "public"."invoices"."paid_at" IS NOT NULL
) AS "source" GROUP BY "source"."day" ORDER BY "source"."day" ASC;

-- filter_values
SELECT "public"."usage_records"."meter" AS "meter" FROM "public"."usage_records" GROUP BY "public"."usage_records"."meter" ORDER BY 1 ASC LIMIT 1000;

-- largest_invoices
SELECT "public"."invoices"."id" AS "id", "public"."invoices"."status" AS "status", "public"."invoices"."total" AS "total", "public"."invoices"."payment" AS "payment"
FROM "public"."invoices" WHERE ("public"."invoices"."currency" <> 'JPY' OR "public"."invoices"."currency" IS NULL)
ORDER BY "public"."invoices"."total" DESC, "public"."invoices"."id" ASC LIMIT 2000;

-- median_days_to_pay
SELECT "public"."invoices"."currency" AS "currency",
    PERCENTILE_CONT(0.5) within group (order by extract(epoch from "public"."invoices"."paid_at" - "public"."invoices"."issued_at") / 86400.0) AS "median",
    STDDEV_POP("public"."invoices"."total") AS "stddev"
FROM "public"."invoices" GROUP BY "public"."invoices"."currency" ORDER BY 1 ASC;

-- In the style of Grafana, with its macros expanded.

-- time_group
SELECT floor(extract(epoch from recorded_at) / 21600) * 21600 AS "time", meter AS metric, sum(quantity) AS "value"
FROM usage_records WHERE recorded_at BETWEEN '2025-09-01T00:00:00Z' AND '2025-11-30T23:59:59.999Z' GROUP BY 1, 2 ORDER BY 1, 2;

-- latency_quantiles
SELECT date_bin('1 day', recorded_at, TIMESTAMPTZ '2025-01-01') AS "time", percentile_cont(0.95) WITHIN GROUP (ORDER BY latency_ms) AS p95,
    percentile_disc(0.5) WITHIN GROUP (ORDER BY latency_ms) AS p50, avg(latency_ms) AS mean
FROM usage_records WHERE recorded_at >= '2025-07-01T00:00:00Z' GROUP BY 1 ORDER BY 1;

-- series_by_label
SELECT date_trunc('day', recorded_at, 'America/New_York') AS "time", labels ->> 'region' AS metric, count(*) AS "value"
FROM usage_records WHERE (labels ->> 'billable')::boolean AND meter IN ('api_calls', 'emails') GROUP BY 1, 2 ORDER BY 1, 2;

-- time_spent
SELECT meter, sum(elapsed) AS total, avg(elapsed) AS mean, max(elapsed) AS longest, count(*) FILTER (WHERE elapsed > interval '5 minutes') AS slow
FROM usage_records GROUP BY meter ORDER BY meter;

-- top_clients
SELECT client, count(*) AS requests, max(recorded_at) AS last_seen FROM usage_records WHERE 3 = ANY (flags) GROUP BY client ORDER BY requests DESC, client LIMIT 10;

-- heatmap
SELECT date_trunc('week', recorded_at) AS "time", floor(latency_ms / 200)::int * 200 AS bucket, count(*)
FROM usage_records WHERE latency_ms IS NOT NULL GROUP BY 1, 2 ORDER BY 1, 2;

-- moving_average
SELECT "time", avg(total) OVER (ORDER BY "time" ROWS BETWEEN 6 PRECEDING AND CURRENT ROW) AS smooth, total / nullif(lag(total) OVER (ORDER BY "time"), 0) - 1 AS growth
FROM (SELECT date_trunc('day', recorded_at) AS "time", sum(quantity) AS total FROM usage_records WHERE meter = 'egress_gb' GROUP BY 1) days ORDER BY 1;

-- single_stat
SELECT count(DISTINCT subscription_id) AS active, coalesce(sum(quantity) FILTER (WHERE labels @> '{"billable": true}'), 0) AS billable
FROM usage_records WHERE recorded_at >= TIMESTAMPTZ '2026-01-01T00:00:00Z' - interval '120 days';

-- aging
SELECT CASE WHEN DATE '2026-01-01' - due_on <= 0 THEN 'current' WHEN DATE '2026-01-01' - due_on <= 90 THEN 'up to 90 days' ELSE 'older' END AS age,
    currency, sum(total + coalesce(tax, 0)) AS owed, grouping(currency) AS is_total
FROM invoices WHERE status IN ('open', 'uncollectible') GROUP BY GROUPING SETS ((1, currency), (1)) ORDER BY 1, 2;

-- revenue_by_tag
SELECT tag, count(DISTINCT c.id) AS customers, sum(i.total) AS revenue
FROM invoices i JOIN (SELECT id, unnest(tags) AS tag FROM customers) c ON c.id = i.customer_id GROUP BY tag ORDER BY tag;

-- In the style of dbt: tests, then models with their chains of CTEs. The last statement of a model reads it back.

-- test_unique
select count(*) as failures, count(*) != 0 as should_warn, count(*) != 0 as should_error from (
    select id as unique_field, count(*) as n_records from invoices where id is not null group by id having count(*) > 1
) dbt_internal_test;

-- test_relationships
select count(*) as failures, count(*) != 0 as should_warn, count(*) != 0 as should_error from (
    with child as (select subscription_id as from_field from usage_records where subscription_id is not null),
    parent as (select id as to_field from subscriptions)
    select from_field from child left join parent on child.from_field = parent.to_field where parent.to_field is null
) dbt_internal_test;

-- test_accepted_values
select count(*) as failures from (
    with all_values as (select status as value_field, count(*) as n_records from invoices group by status)
    select * from all_values where value_field not in ('draft', 'open', 'paid', 'void')
) dbt_internal_test;

-- recurring_revenue
with months as (select month from generate_series(timestamptz '2025-01-01', timestamptz '2025-12-01', interval '1 month') as spine (month)),
priced as (
    select s.*, p.name, p.price * s.seats * (1 - coalesce(s.discount, 0)) / case when p.period = interval '1 year' then 12 else 1 end as monthly
    from subscriptions s inner join plans p on p.id = s.plan_id where s.status <> 'trialing'
)
select month, name, round(sum(monthly), 2) as revenue, count(*) as subscriptions
from months inner join priced on started_at + coalesce(trial, interval '0 days') <= month and month < ends_at group by 1, 2 order by 1, 2;

-- latest_invoice
with ranked as (select *, row_number() over (partition by customer_id order by issued_at desc, id) as position from invoices)
select status, payment ->> 'method' as method, count(*), sum(total) from ranked where position = 1 group by 1, 2 order by 1, 2;

-- retention
with paid as (select * from invoices where status = 'paid'),
cohorts as (select customer_id, date_trunc('month', min(issued_at)) as cohort from paid group by 1)
select cohort, (extract(month from issued_at) - extract(month from cohort))::int as months_later, count(distinct customer_id) as customers, sum(total) as revenue
from paid inner join cohorts using (customer_id) group by 1, 2 order by 1, 2;

-- table_model
begin;
create table dim_customers__dbt_tmp as (
    with customers as (select * from public.customers), invoices as (select * from public.invoices),
    totals as (
        select customer_id, min(issued_at) as first_invoice_at, count(*) as invoices, sum(case when status = 'paid' then total else 0 end) as lifetime_value
        from invoices group by 1
    )
    select customers.id, customers.tags, customers.profile -> 'utm' ->> 'source' as source, totals.first_invoice_at, coalesce(totals.invoices, 0) as invoices,
        totals.lifetime_value
    from customers left join totals on totals.customer_id = customers.id
);
drop table if exists dim_customers cascade;
alter table dim_customers__dbt_tmp rename to dim_customers;
commit;
select source, count(*), sum(invoices), sum(lifetime_value), min(first_invoice_at) from dim_customers group by 1 order by 1;

-- incremental_model
create table if not exists daily_usage (day date, meter text, quantity numeric, subscriptions bigint);
begin;
delete from daily_usage where day >= date '2025-04-01';
insert into daily_usage (day, meter, quantity, subscriptions) (
    select recorded_at::date, meter, sum(quantity), count(distinct subscription_id) from usage_records
    where recorded_at >= (select coalesce(max(day), date '2025-04-01') from daily_usage) group by 1, 2
);
commit;
select meter, count(*), sum(quantity), sum(subscriptions) from daily_usage group by 1 order by 1;

-- temporary_model
drop table if exists usage_by_plan__dbt_tmp;
create temporary table usage_by_plan__dbt_tmp as (
    select md5(cast(coalesce(cast(name as text), '_null_') || '-' || coalesce(cast(meter as text), '_null_') as text)) as surrogate_key, quantity, per_seat
    from (
        select p.name, u.meter, sum(u.quantity) as quantity, sum(u.quantity) / sum(s.seats) as per_seat
        from usage_records u inner join subscriptions s on s.id = u.subscription_id inner join plans p on p.id = s.plan_id group by 1, 2
    ) grouped
);
select * from usage_by_plan__dbt_tmp order by 1;

-- materialized_view
create materialized view if not exists revenue_by_industry as
    select c.profile ->> 'industry' as industry, i.status, sum(i.total) as total, avg(i.paid_at - i.issued_at) as time_to_pay
    from invoices i inner join customers c on c.id = i.customer_id group by 1, 2
with no data;
refresh materialized view revenue_by_industry;
select * from revenue_by_industry order by 1, 2;
