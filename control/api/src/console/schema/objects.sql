-- The objects of a database. Each row has a kind, an object, a part of it or NULL, and a definition without OIDs.
-- An object's parts are shown in the order of these queries. Members of extensions are left out, except for their privileges.
BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;
-- Names are printed with their schemas, and constants alike on both sides. No function of a user can be called.
SET LOCAL search_path = pg_catalog, pg_temp;
SET LOCAL TimeZone = 'UTC';
SET LOCAL DateStyle = 'ISO';
SET LOCAL IntervalStyle = 'postgres';
SET LOCAL extra_float_digits = 1;
SET LOCAL bytea_output = 'hex';

SELECT 'schema', quote_ident(n.nspname), NULL, format('OWNER %I', pg_get_userbyid(n.nspowner))
FROM pg_namespace n WHERE n.nspname !~ '^pg_' AND n.nspname <> 'information_schema';

SELECT 'extension', quote_ident(e.extname), NULL, format('VERSION %L SCHEMA %I', e.extversion, n.nspname)
FROM pg_extension e JOIN pg_namespace n ON n.oid = e.extnamespace;

SELECT CASE c.relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' WHEN 'S' THEN 'sequence' ELSE 'table' END,
    c.oid::regclass, NULL, concat_ws(E'\n',
    format('OWNER %I', pg_get_userbyid(c.relowner)),
    CASE WHEN c.relpersistence = 'u' THEN 'UNLOGGED' END,
    CASE WHEN c.reloftype <> 0 THEN 'OF ' || format_type(c.reloftype, NULL) END,
    CASE WHEN c.relispartition THEN 'PARTITION OF ' ELSE 'INHERITS ' END || i.parents,
    pg_get_expr(c.relpartbound, c.oid),
    CASE WHEN c.relkind = 'p' THEN 'PARTITION BY ' || pg_get_partkeydef(c.oid) END,
    'WITH (' || (SELECT string_agg(o, ', ' ORDER BY o) FROM unnest(c.reloptions) o) || ')',
    CASE WHEN c.relrowsecurity THEN 'ENABLE ROW LEVEL SECURITY' END,
    CASE WHEN c.relforcerowsecurity THEN 'FORCE ROW LEVEL SECURITY' END,
    CASE WHEN c.relkind IN ('r', 'p') THEN 'REPLICA IDENTITY ' ||
        CASE c.relreplident WHEN 'f' THEN 'FULL' WHEN 'n' THEN 'NOTHING' WHEN 'i' THEN 'USING INDEX' END END,
    CASE WHEN c.relkind = 'S' THEN format('AS %s START %s INCREMENT %s MINVALUE %s MAXVALUE %s CACHE %s%s',
        format_type(s.seqtypid, NULL), s.seqstart, s.seqincrement, s.seqmin, s.seqmax, s.seqcache,
        CASE WHEN s.seqcycle THEN ' CYCLE' END) END,
    'OWNED BY ' || o.owner,
    CASE WHEN c.relkind IN ('v', 'm') THEN pg_get_viewdef(c.oid) END)
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace LEFT JOIN pg_sequence s ON s.seqrelid = c.oid
LEFT JOIN (SELECT inhrelid, string_agg(inhparent::regclass::text, ', ' ORDER BY inhseqno) AS parents FROM pg_inherits GROUP BY 1) i
    ON i.inhrelid = c.oid
LEFT JOIN (SELECT d.objid, min(format('%s.%I', a.attrelid::regclass, a.attname)) AS owner
    FROM pg_depend d JOIN pg_sequence s ON s.seqrelid = d.objid JOIN pg_attribute a ON (a.attrelid, a.attnum) = (d.refobjid, d.refobjsubid)
    WHERE d.classid = 'pg_class'::regclass AND d.deptype IN ('a', 'i') GROUP BY 1) o ON o.objid = c.oid
WHERE c.relkind IN ('r', 'p', 'v', 'm', 'S') AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e');

SELECT 'type', format_type(t.oid, NULL), NULL, concat_ws(E'\n', format('OWNER %I', pg_get_userbyid(t.typowner)), CASE t.typtype
    WHEN 'e' THEN format('ENUM (%s)',
        (SELECT string_agg(quote_literal(e.enumlabel), ', ' ORDER BY e.enumsortorder) FROM pg_enum e WHERE e.enumtypid = t.oid))
    WHEN 'd' THEN concat_ws(' ', 'DOMAIN', format_type(t.typbasetype, t.typtypmod),
        'COLLATE ' || (SELECT quote_ident(collname) FROM pg_collation WHERE oid = t.typcollation AND collname <> 'default'),
        CASE WHEN t.typnotnull THEN 'NOT NULL' END, 'DEFAULT ' || pg_get_expr(t.typdefaultbin, 0))
    WHEN 'r' THEN (SELECT concat_ws(', ', 'RANGE OF ' || format_type(r.rngsubtype, NULL), 'SUBTYPE_DIFF ' || nullif(r.rngsubdiff::oid, 0)::regproc,
        'COLLATE ' || (SELECT quote_ident(collname) FROM pg_collation WHERE oid = r.rngcollation AND collname <> 'default'))
        FROM pg_range r WHERE r.rngtypid = t.oid)
    ELSE 'COMPOSITE' END)
FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace LEFT JOIN pg_class c ON c.oid = t.typrelid
WHERE (t.typtype IN ('e', 'd', 'r') OR c.relkind = 'c') AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND t.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_type'::regclass AND deptype = 'e');

SELECT CASE p.prokind WHEN 'p' THEN 'procedure' WHEN 'a' THEN 'aggregate' ELSE 'function' END, p.oid::regprocedure, NULL,
    format(E'OWNER %I\n', pg_get_userbyid(p.proowner)) || CASE WHEN p.prokind <> 'a' THEN rtrim(pg_get_functiondef(p.oid), E'\n')
    ELSE (SELECT concat_ws(', ', 'SFUNC ' || a.aggtransfn, 'STYPE ' || format_type(a.aggtranstype, NULL),
        'FINALFUNC ' || nullif(a.aggfinalfn::oid, 0)::regproc, 'COMBINEFUNC ' || nullif(a.aggcombinefn::oid, 0)::regproc,
        'INITCOND ' || quote_literal(a.agginitval)) FROM pg_aggregate a WHERE a.aggfnoid = p.oid) END
FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace
WHERE n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND p.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'e')
    -- The constructors of a range type come with it.
    AND p.prosrc !~ '^(multi)?range_constructor[0-9]$';

-- The columns of a view follow from its query, but their defaults do not.
SELECT 'column', format('%I.%I', n.nspname, c.relname), quote_ident(a.attname), concat_ws(' ', format_type(a.atttypid, a.atttypmod),
    'COLLATE ' || quote_ident(nullif(l.collname, 'default')),
    CASE WHEN a.attnotnull THEN 'NOT NULL' END,
    CASE a.attidentity WHEN 'a' THEN 'GENERATED ALWAYS AS IDENTITY' WHEN 'd' THEN 'GENERATED BY DEFAULT AS IDENTITY' END,
    CASE WHEN a.attgenerated = '' THEN 'DEFAULT ' || pg_get_expr(d.adbin, d.adrelid)
        ELSE 'GENERATED ALWAYS AS (' || pg_get_expr(d.adbin, d.adrelid) || ')' || CASE a.attgenerated WHEN 's' THEN ' STORED' ELSE '' END END)
FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum) LEFT JOIN pg_collation l ON l.oid = a.attcollation
WHERE a.attnum > 0 AND NOT a.attisdropped AND (c.relkind IN ('r', 'p', 'c') OR c.relkind = 'v' AND a.atthasdef)
    AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e');

-- A plain NOT NULL constraint is shown with its column or domain.
SELECT 'constraint', CASE WHEN k.conrelid <> 0 THEN k.conrelid::regclass::text ELSE format_type(k.contypid, NULL) END,
    quote_ident(k.conname), pg_get_constraintdef(k.oid)
FROM pg_constraint k JOIN pg_namespace n ON n.oid = k.connamespace
WHERE k.contype <> 't' AND (k.contype <> 'n' OR NOT k.convalidated OR k.connoinherit)
    AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND k.conrelid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e')
    AND k.contypid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_type'::regclass AND deptype = 'e');

SELECT 'index', i.indrelid::regclass, quote_ident(c.relname), concat_ws(E'\n', pg_get_indexdef(c.oid),
    CASE WHEN NOT i.indisvalid THEN 'INVALID' END, CASE WHEN i.indisreplident THEN 'REPLICA IDENTITY' END)
FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE (i.indisreplident OR c.oid NOT IN (SELECT conindid FROM pg_constraint WHERE contype IN ('p', 'u', 'x')))
    AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND i.indrelid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e');

SELECT 'trigger', c.oid::regclass, quote_ident(t.tgname), concat_ws(E'\n', pg_get_triggerdef(t.oid),
    CASE t.tgenabled WHEN 'D' THEN 'DISABLED' WHEN 'R' THEN 'ENABLE REPLICA' WHEN 'A' THEN 'ENABLE ALWAYS' END)
FROM pg_trigger t JOIN pg_class c ON c.oid = t.tgrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE NOT t.tgisinternal AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e');

SELECT 'event trigger', quote_ident(evtname), NULL, concat_ws(' ', 'ON', evtevent, 'WHEN TAG IN (' || array_to_string(evttags, ', ') || ')',
    'EXECUTE FUNCTION', evtfoid::regprocedure,
    CASE evtenabled WHEN 'D' THEN 'DISABLED' WHEN 'R' THEN 'ENABLE REPLICA' WHEN 'A' THEN 'ENABLE ALWAYS' END)
FROM pg_event_trigger;

SELECT 'policy', c.oid::regclass, quote_ident(p.polname), concat_ws(' ',
    CASE WHEN NOT p.polpermissive THEN 'AS RESTRICTIVE' END, 'FOR',
    CASE p.polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' WHEN 'w' THEN 'UPDATE' WHEN 'd' THEN 'DELETE' ELSE 'ALL' END, 'TO',
    (SELECT string_agg(name, ', ' ORDER BY name)
        FROM (SELECT CASE r WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(r)) END AS name FROM unnest(p.polroles) r) names),
    'USING (' || pg_get_expr(p.polqual, p.polrelid) || ')', 'WITH CHECK (' || pg_get_expr(p.polwithcheck, p.polrelid) || ')')
FROM pg_policy p JOIN pg_class c ON c.oid = p.polrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass AND deptype = 'e');

SELECT 'operator', o.oid::regoperator, NULL, concat_ws(', ', format('OWNER %I', pg_get_userbyid(o.oprowner)),
    'FUNCTION ' || nullif(o.oprcode::oid, 0)::regprocedure,
    'COMMUTATOR ' || nullif(o.oprcom, 0)::regoperator, 'NEGATOR ' || nullif(o.oprnegate, 0)::regoperator,
    'RESTRICT ' || nullif(o.oprrest::oid, 0)::regproc, 'JOIN ' || nullif(o.oprjoin::oid, 0)::regproc,
    CASE WHEN o.oprcanhash THEN 'HASHES' END, CASE WHEN o.oprcanmerge THEN 'MERGES' END)
FROM pg_operator o JOIN pg_namespace n ON n.oid = o.oprnamespace
WHERE n.nspname !~ '^pg_' AND o.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_operator'::regclass AND deptype = 'e');

-- Built-in casts are the same on both sides.
SELECT 'cast', format('(%s AS %s)', format_type(c.castsource, NULL), format_type(c.casttarget, NULL)), NULL, concat_ws(' ',
    CASE c.castmethod WHEN 'f' THEN 'WITH FUNCTION ' || c.castfunc::regprocedure WHEN 'i' THEN 'WITH INOUT' ELSE 'WITHOUT FUNCTION' END,
    CASE c.castcontext WHEN 'a' THEN 'AS ASSIGNMENT' WHEN 'i' THEN 'AS IMPLICIT' END)
FROM pg_cast c
WHERE c.oid >= 16384 AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_cast'::regclass AND deptype IN ('e', 'i'));

SELECT 'collation', format('%I.%I', n.nspname, c.collname), NULL, concat_ws(', ', format('OWNER %I', pg_get_userbyid(c.collowner)),
    'PROVIDER ' || CASE c.collprovider WHEN 'i' THEN 'icu' WHEN 'b' THEN 'builtin' ELSE 'libc' END,
    'LOCALE ' || quote_literal(c.colllocale), 'LC_COLLATE ' || quote_literal(c.collcollate), 'LC_CTYPE ' || quote_literal(c.collctype),
    'RULES ' || quote_literal(c.collicurules), CASE WHEN NOT c.collisdeterministic THEN 'NOT DETERMINISTIC' END)
FROM pg_collation c JOIN pg_namespace n ON n.oid = c.collnamespace
WHERE n.nspname !~ '^pg_' AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_collation'::regclass AND deptype = 'e');

SELECT 'text search dictionary', d.oid::regdictionary, NULL,
    concat_ws(', ', format('OWNER %I', pg_get_userbyid(d.dictowner)), 'TEMPLATE ' || t.tmplname, d.dictinitoption)
FROM pg_ts_dict d JOIN pg_namespace n ON n.oid = d.dictnamespace JOIN pg_ts_template t ON t.oid = d.dicttemplate
WHERE n.nspname !~ '^pg_' AND d.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_ts_dict'::regclass AND deptype = 'e');

SELECT 'text search configuration', c.oid::regconfig, NULL, concat_ws(E'\n', format('OWNER %I', pg_get_userbyid(c.cfgowner)),
    (SELECT string_agg(format('FOR %s WITH %s', t.alias, m.mapdict::regdictionary), E'\n' ORDER BY m.maptokentype, m.mapseqno)
        FROM pg_ts_config_map m JOIN ts_token_type('default') t ON t.tokid = m.maptokentype WHERE m.mapcfg = c.oid))
FROM pg_ts_config c JOIN pg_namespace n ON n.oid = c.cfgnamespace
WHERE n.nspname !~ '^pg_' AND c.oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_ts_config'::regclass AND deptype = 'e');

SELECT 'statistics', s.stxrelid::regclass, quote_ident(s.stxname),
    format(E'OWNER %I\n%s', pg_get_userbyid(s.stxowner), pg_get_statisticsobjdef(s.oid))
FROM pg_statistic_ext s JOIN pg_namespace n ON n.oid = s.stxnamespace WHERE n.nspname !~ '^pg_';

SELECT 'publication', quote_ident(p.pubname), NULL, concat_ws(E'\n', format('OWNER %I', pg_get_userbyid(p.pubowner)),
    'PUBLISH ' || concat_ws(', ', CASE WHEN p.pubinsert THEN 'insert' END, CASE WHEN p.pubupdate THEN 'update' END,
        CASE WHEN p.pubdelete THEN 'delete' END, CASE WHEN p.pubtruncate THEN 'truncate' END),
    CASE WHEN p.pubviaroot THEN 'VIA PARTITION ROOT' END, CASE WHEN p.pubgencols = 's' THEN 'WITH GENERATED COLUMNS' END,
    CASE WHEN p.puballtables THEN 'ALL TABLES' END,
    (SELECT string_agg(member, E'\n' ORDER BY member COLLATE "C") FROM (
        SELECT 'TABLES IN SCHEMA ' || s.pnnspid::regnamespace AS member FROM pg_publication_namespace s WHERE s.pnpubid = p.oid
        UNION ALL
        SELECT concat_ws(' ', 'TABLE', r.prrelid::regclass,
            (SELECT '(' || string_agg(quote_ident(a.attname), ', ' ORDER BY a.attname) || ')'
                FROM pg_attribute a WHERE a.attrelid = r.prrelid AND a.attnum = ANY (r.prattrs)),
            'WHERE ' || pg_get_expr(r.prqual, r.prrelid))
        FROM pg_publication_rel r WHERE r.prpubid = p.oid) members))
FROM pg_publication p;

-- Privileges are listed where they differ from the default, so that a first GRANT does not seem to add those of the owner.
WITH lists (object, columns, owner, granted, standard) AS (
    SELECT c.oid::regclass::text, '', c.relowner, c.relacl, acldefault(CASE c.relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", c.relowner)
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.relacl IS NOT NULL AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    UNION ALL
    SELECT a.attrelid::regclass::text, format(' (%I)', a.attname), c.relowner, a.attacl, NULL
    FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE a.attacl IS NOT NULL AND NOT a.attisdropped AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    UNION ALL
    SELECT p.oid::regprocedure::text, '', p.proowner, p.proacl, acldefault('f', p.proowner)
    FROM pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace WHERE p.proacl IS NOT NULL AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    UNION ALL
    SELECT format_type(t.oid, NULL), '', t.typowner, t.typacl, acldefault('T', t.typowner)
    FROM pg_type t JOIN pg_namespace n ON n.oid = t.typnamespace WHERE t.typacl IS NOT NULL AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    UNION ALL
    SELECT quote_ident(n.nspname), '', n.nspowner, n.nspacl, acldefault('n', n.nspowner)
    FROM pg_namespace n WHERE n.nspacl IS NOT NULL AND n.nspname !~ '^pg_' AND n.nspname <> 'information_schema'
    UNION ALL
    SELECT format('DATABASE %I', datname), '', datdba, datacl, acldefault('d', datdba)
    FROM pg_database WHERE datacl IS NOT NULL AND datname = current_database()
    UNION ALL
    SELECT concat(format('DEFAULT PRIVILEGES FOR %I', pg_get_userbyid(d.defaclrole)), ' IN SCHEMA ' || quote_ident(n.nspname), ' ON ',
        CASE d.defaclobjtype WHEN 'r' THEN 'TABLES' WHEN 'S' THEN 'SEQUENCES' WHEN 'f' THEN 'ROUTINES' WHEN 'T' THEN 'TYPES'
            WHEN 'L' THEN 'LARGE OBJECTS' ELSE 'SCHEMAS' END),
        '', d.defaclrole, d.defaclacl,
        CASE WHEN n.oid IS NULL THEN acldefault(CASE d.defaclobjtype WHEN 'S' THEN 's' ELSE d.defaclobjtype::text END::"char", d.defaclrole) END
    FROM pg_default_acl d LEFT JOIN pg_namespace n ON n.oid = d.defaclnamespace
), granted AS (
    SELECT object, e.grantee, e.privilege_type || columns || CASE WHEN e.is_grantable THEN ' WITH GRANT OPTION' ELSE '' END AS privilege
    FROM lists, aclexplode(granted) e
), standard AS (
    SELECT object, e.grantee, e.privilege_type AS privilege FROM lists, aclexplode(standard) e
)
SELECT 'privileges', object, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END, privilege
FROM ((TABLE granted EXCEPT TABLE standard)
    UNION SELECT object, grantee, 'REVOKED ' || privilege FROM (TABLE standard EXCEPT TABLE granted) revoked) differing
ORDER BY privilege COLLATE "C";
COMMIT;
