-- The valid foreign keys: label, table, referenced table, the same two as a query names them, estimated rows, columns, and the
-- conditions that a row `c` must have a match, and that a row `p` is one.
SELECT format('CONSTRAINT %I of %s', conname, conrelid::regclass), child.name, parent.name,
    concat(CASE child.relkind WHEN 'r' THEN 'ONLY ' END, child.name), concat(CASE parent.relkind WHEN 'r' THEN 'ONLY ' END, parent.name),
    (SELECT greatest(reltuples::int8, 0) FROM pg_class WHERE oid = conrelid), columns,
    format(CASE confmatchtype WHEN 'f' THEN 'num_nonnulls(%s) > 0' ELSE 'num_nulls(%s) = 0' END, columns), matches
FROM pg_constraint k JOIN relations child ON child.oid = conrelid JOIN relations parent ON parent.oid = confrelid,
LATERAL (
    SELECT string_agg(DISTINCT quote_ident(c.attname), ', '),
        -- With operands of its exact types, no overload that another role has created can take the place of the operator.
        string_agg(format('p.%I%s OPERATOR(%s.%s) c.%I%s%s',
            p.attname, CASE WHEN typtype <> 'p' THEN '::' || format_type(oprleft, -1) END, oprnamespace::regnamespace, oprname,
            c.attname, CASE WHEN typtype <> 'p' THEN '::' || format_type(oprright, -1) END,
            ' COLLATE ' || nullif(p.attcollation, 0)::regcollation::text), ' AND '),
        bool_or((p.atttypid, c.atttypid) <> (oprleft, oprright) AND EXISTS (
            SELECT FROM pg_cast JOIN pg_proc f ON f.oid = castfunc WHERE castcontext = 'i' AND proowner IN (TABLE untrusted)))
    FROM unnest(conkey, confkey, conpfeqop) pairs (own, referenced, equality)
    JOIN pg_attribute c ON (c.attrelid, c.attnum) = (conrelid, own)
    JOIN pg_attribute p ON (p.attrelid, p.attnum) = (confrelid, referenced)
    JOIN pg_operator o ON o.oid = equality JOIN pg_type t ON t.oid = oprleft) texts (columns, matches, may_run_untrusted_cast)
WHERE contype = 'f' AND convalidated AND conparentid = 0 AND NOT may_run_untrusted_cast
    -- Several rows together can cover a period.
    AND to_jsonb(k) -> 'conperiod' IS DISTINCT FROM 'true'
ORDER BY 1
