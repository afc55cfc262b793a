-- The state of all imports of a branch, in its database alluvium_import. Neither exists before the first `alluvium ctl import`.
CREATE TABLE IF NOT EXISTS public.imports (
    -- The database that is imported into.
    database text PRIMARY KEY,
    -- The name of the publication, slot and subscription. Those of the way back end in _back.
    name text NOT NULL,
    -- The source, as host:port/database.
    source text NOT NULL,
    -- schema, copying, indexing, following, cutting_over, cut_over, rolling_back, rolled_back, aborting or finishing.
    step text NOT NULL,
    started_at timestamptz NOT NULL DEFAULT now(),
    updated_at timestamptz NOT NULL DEFAULT now(),
    -- The source's estimate, to compare with the copied_rows of alluvium_subscription_tables.
    estimated_rows bigint NOT NULL,
    -- The time of the last verification, if it found no difference.
    verified_at timestamptz,
    -- The error of the last command. It may quote rows.
    error text,
    -- The decisions that later commands need, as JSON. Its form may change.
    plan text NOT NULL
);
-- The same for `alluvium ctl export`. The column `database` names the database that is exported.
CREATE TABLE IF NOT EXISTS public.exports (LIKE public.imports INCLUDING ALL)
