-- The indexes that PostgreSQL searches by some operators and Alluvium does not: their names, classes and those operators.
-- This is the only list of such operators. tests/sql/operator_classes compares it with pg_amop and with the rows that each operator reads.
WITH unserved (method, class, only_if_collated, operators) AS (VALUES
    -- A BRIN index is a B-tree of whole values.
    ('brin', 'box_inclusion_ops', false, '<< &< && &> >> ~= @> <@ &<| <<| |>> |&>'),
    ('brin', 'inet_inclusion_ops', false, '&& >> >>='),
    ('brin', 'range_inclusion_ops', false, '<< &< && &> >> @> <@ -|-'),
    -- These operators do not exist.
    ('btree', 'btree_hstore_ops', false, '#<# #<=# #>=# #>#'),
    -- The entries of networks do not tell IPv4 from IPv6.
    ('gist', 'inet_ops', false, '< <= > >= <>'),
    ('spgist', 'inet_ops', false, '< <= > >= <>'),
    -- These entries are in the order of their bytes.
    ('gin', 'bpchar_ops', true, '< <= > >='),
    ('gin', 'name_ops', true, '< <= > >='),
    ('gin', 'text_ops', true, '< <= > >='),
    ('gin', 'varchar_ops', true, '< <= > >='),
    ('gist', 'gist_bpchar_ops', true, '< <= > >='),
    ('gist', 'gist_text_ops', true, '< <= > >='),
    ('spgist', 'text_ops', true, '< <= > >=')
), collated AS (
    -- The columns with the providers and locales differ between PostgreSQL versions.
    SELECT c.oid FROM pg_collation c, pg_database d
    WHERE datname = current_database() AND CASE CASE collprovider WHEN 'd' THEN to_jsonb(d) ->> 'datlocprovider' ELSE collprovider::text END
        WHEN 'i' THEN true
        WHEN 'b' THEN false
        ELSE CASE collprovider WHEN 'd' THEN datcollate ELSE collcollate END !~ '^(C|POSIX)([.]|$)' END
), key_columns AS (
    SELECT indexrelid::regclass::text AS index_name, amname, opcname, indcollation[place] AS key_collation,
        coalesce(of_table.atttypid, of_index.atttypid) AS key_type
    FROM pg_index CROSS JOIN generate_series(0, indnkeyatts - 1) place
    JOIN pg_opclass c ON c.oid = indclass[place]
    JOIN pg_am m ON m.oid = opcmethod
    JOIN pg_class i ON i.oid = indexrelid AND NOT relispartition AND relpersistence <> 't'
    JOIN pg_attribute of_index ON of_index.attrelid = indexrelid AND of_index.attnum = place + 1
    LEFT JOIN pg_attribute of_table ON of_table.attrelid = indrelid AND of_table.attnum = indkey[place]
)
SELECT index_name, class, operators
FROM key_columns JOIN unserved ON method = amname AND class = opcname
WHERE NOT only_if_collated OR key_collation IN (SELECT oid FROM collated)
UNION
-- The entries of ranges tell only numbers, dates and times apart. Older versions of PostgreSQL have no multiranges.
SELECT index_name, opcname, '<< &< && &> >> @> <@ -|- ='
FROM key_columns JOIN pg_range r ON key_type IN (rngtypid, (to_jsonb(r) ->> 'rngmultitypid')::oid)
WHERE amname IN ('gist', 'spgist')
    AND rngsubtype <> ALL ('{int2, int4, int8, numeric, float4, float8, date, time, timestamp, timestamptz}'::regtype[])
ORDER BY 1, 2
