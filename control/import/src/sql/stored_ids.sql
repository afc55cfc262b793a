-- The columns that hold transaction IDs, by their type or by their default.
SELECT format('COLUMN %s.%I', r.oid::regclass, attname)
FROM relations r JOIN pg_attribute a ON a.attrelid = r.oid AND a.attnum > 0 AND NOT a.attisdropped
LEFT JOIN pg_attrdef d ON d.adrelid = a.attrelid AND d.adnum = a.attnum
WHERE r.relkind <> 'S' AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = r.oid)
    AND (format_type(atttypid, NULL) ~ '^(xid8?|pg_snapshot|txid_snapshot)(\[\])?$'
        OR pg_get_expr(adbin, adrelid) ~ '\m(pg_current_(xact_id|snapshot)|txid_current)')
