-- The names with a period in the definitions that read settings. Printing a definition locks its table in PostgreSQL, so only those are
-- printed whose stored tree calls current_setting.
WITH calls (pattern) AS (SELECT CASE WHEN version() ~ 'Alluvium' THEN '' ELSE ':funcid (2077|3294) ' END)
SELECT DISTINCT lower(name[1])
FROM (SELECT CASE WHEN prosqlbody::text ~ pattern THEN pg_get_function_sqlbody(oid) ELSE prosrc END FROM pg_proc, calls
        WHERE oid >= 16384 AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'e')
    UNION ALL SELECT concat(pg_get_expr(polqual, polrelid), ' ', pg_get_expr(polwithcheck, polrelid)) FROM pg_policy, calls
        WHERE concat(polqual, polwithcheck) ~ pattern
    UNION ALL SELECT pg_get_ruledef(oid) FROM pg_rewrite, calls WHERE oid >= 16384 AND concat(ev_action) ~ pattern
    UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef, calls WHERE concat(adbin) ~ pattern
    UNION ALL SELECT pg_get_constraintdef(oid) FROM pg_constraint, calls WHERE contype = 'c' AND concat(conbin) ~ pattern
    UNION ALL SELECT pg_get_triggerdef(oid) FROM pg_trigger, calls WHERE tgqual IS NOT NULL AND concat(tgqual) ~ pattern
    UNION ALL SELECT typdefault FROM pg_type WHERE oid >= 16384) definitions (text),
    regexp_matches(text, '(?:''|\mshow\s+)([a-z_][\w$]*(?:\.[a-z_][\w$]*)+)', 'gi') name
WHERE text ~* 'current_setting|\mshow\M'
