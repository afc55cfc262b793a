-- The routines and views that let other roles use the rights of their owner, with that owner. A view counts only if policies or
-- privileges would keep an ordinary owner from some of the rows that it reads.
SELECT pg_get_userbyid(owner), label FROM (
    SELECT 'pg_proc'::regclass, p.oid, pronamespace, proowner, 'FUNCTION ' || p.oid::regprocedure FROM pg_proc p WHERE prosecdef
    UNION SELECT 'pg_class'::regclass, v.oid, v.relnamespace, v.relowner, 'VIEW ' || v.oid::regclass
        FROM pg_class v JOIN pg_rewrite r ON ev_class = v.oid
        JOIN pg_depend ON classid = 'pg_rewrite'::regclass AND objid = r.oid AND refclassid = 'pg_class'::regclass
        JOIN pg_class t ON t.oid = refobjid AND t.oid <> v.oid AND t.relkind IN ('r', 'p', 'v', 'm')
        WHERE v.relkind = 'v' AND coalesce(v.reloptions::text, '') !~* 'security_invoker=(t|on|y|1)'
            AND (t.relrowsecurity AND (t.relforcerowsecurity OR NOT pg_has_role(v.relowner, t.relowner, 'USAGE'))
                OR NOT has_any_column_privilege(v.relowner, t.oid, 'SELECT'))
) objects (class, object, schema, owner, label) JOIN pg_namespace n ON n.oid = schema
WHERE object >= 16384 AND nspname !~ '^(pg_|alluvium_import$)'
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = class AND objid = object AND deptype = 'e')
ORDER BY 1, 2
