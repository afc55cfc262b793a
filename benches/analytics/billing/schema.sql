-- Subscription billing, with the types that applications use.
CREATE TYPE subscription_status AS ENUM ('trialing', 'active', 'past_due', 'canceled');
CREATE TYPE invoice_status AS ENUM ('draft', 'open', 'paid', 'void', 'uncollectible');
CREATE DOMAIN currency AS varchar(3) CHECK (VALUE = upper(VALUE));
CREATE DOMAIN money_amount AS numeric(14, 2) CHECK (VALUE >= 0);

CREATE TABLE plans (id uuid PRIMARY KEY, name text NOT NULL, period interval NOT NULL, price money_amount NOT NULL);
CREATE TABLE customers (
    id uuid PRIMARY KEY, email text NOT NULL, country char(2), tags text[], profile jsonb, is_business boolean NOT NULL,
    created_at timestamptz NOT NULL, deleted_at timestamptz
);
CREATE TABLE subscriptions (
    id uuid PRIMARY KEY, customer_id uuid NOT NULL, plan_id uuid NOT NULL, status subscription_status NOT NULL, seats int NOT NULL,
    discount numeric, trial interval, started_at timestamptz NOT NULL, ends_at timestamptz NOT NULL
);
CREATE TABLE invoices (
    id uuid PRIMARY KEY, customer_id uuid NOT NULL, subscription_id uuid, status invoice_status NOT NULL, currency currency NOT NULL,
    total money_amount NOT NULL, tax numeric, exchange_rate float8, issued_at timestamptz NOT NULL, due_on date NOT NULL, paid_at timestamptz,
    payment jsonb
);
CREATE TABLE usage_records (
    id bigint NOT NULL, subscription_id uuid NOT NULL, recorded_at timestamptz NOT NULL, meter varchar(32) NOT NULL, quantity numeric NOT NULL,
    elapsed interval, latency_ms real, client inet, flags int[], labels jsonb
) PARTITION BY RANGE (recorded_at);
CREATE TABLE usage_records_q1 PARTITION OF usage_records FOR VALUES FROM ('2025-01-01Z') TO ('2025-04-01Z');
CREATE TABLE usage_records_q2 PARTITION OF usage_records FOR VALUES FROM ('2025-04-01Z') TO ('2025-07-01Z');
CREATE TABLE usage_records_q3 PARTITION OF usage_records FOR VALUES FROM ('2025-07-01Z') TO ('2025-10-01Z');
CREATE TABLE usage_records_q4 PARTITION OF usage_records FOR VALUES FROM ('2025-10-01Z') TO ('2026-01-01Z');
CREATE INDEX ON subscriptions (customer_id);
CREATE INDEX ON invoices (customer_id);
CREATE INDEX ON usage_records (recorded_at);
