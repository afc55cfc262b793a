-- The definitions of the application's objects: the schema, a label, and a hash. Owners and privileges are in objects.sql.
-- Two servers may print one definition differently. Options of storage are left out, and so are the objects of the move itself.
WITH members AS (SELECT classid, objid FROM pg_depend WHERE deptype = 'e'),
classes AS (
    SELECT * FROM pg_class WHERE oid >= 16384 AND relpersistence <> 't' AND relkind IN ('r', 'p', 'v', 'm', 'c', 'S')
        AND ('pg_class'::regclass::oid, oid) NOT IN (TABLE members)),
definitions (class, object, part, schema, label, definition) AS (
    SELECT 'pg_class'::regclass::oid, oid, 0, relnamespace, 'RELATION ' || relname,
        concat_ws(' ', relkind, CASE WHEN relkind = 'r' THEN relpersistence END, relrowsecurity, relforcerowsecurity,
            pg_get_expr(relpartbound, oid), CASE relkind WHEN 'p' THEN pg_get_partkeydef(oid) WHEN 'v' THEN reloptions::text END,
            CASE WHEN relkind IN ('v', 'm') THEN pg_get_viewdef(oid) END)
        FROM classes
    UNION ALL SELECT 'pg_class'::regclass, c.oid, attnum, relnamespace, format('COLUMN %s.%s', relname, attname),
        concat_ws(' ', format_type(atttypid, atttypmod), attnotnull, attidentity, attgenerated, collname, pg_get_expr(adbin, adrelid))
        FROM classes c JOIN pg_attribute ON attrelid = c.oid LEFT JOIN pg_attrdef ON adrelid = c.oid AND adnum = attnum
        LEFT JOIN pg_collation o ON o.oid = attcollation
        WHERE attnum > 0 AND NOT attisdropped AND relkind <> 'S'
    UNION ALL SELECT 'pg_class'::regclass, c.oid, 0, relnamespace, 'SEQUENCE ' || relname,
        concat_ws(' ', seqtypid::regtype, seqstart, seqincrement, seqmin, seqmax, seqcycle)
        FROM classes c JOIN pg_sequence ON seqrelid = c.oid
    UNION ALL SELECT 'pg_class'::regclass, i.oid, 0, c.relnamespace, 'INDEX ' || i.relname, pg_get_indexdef(i.oid)
        FROM classes c JOIN pg_index ON indrelid = c.oid JOIN pg_class i ON i.oid = indexrelid WHERE indisvalid
    -- Older versions have no NOT NULL constraints, and the names of the copies in partitions depend on the version.
    UNION ALL SELECT 'pg_constraint'::regclass, k.oid, 0, connamespace,
        format('CONSTRAINT %s of %s', conname, coalesce(relname::text, contypid::regtype::text)), pg_get_constraintdef(k.oid)
        FROM pg_constraint k LEFT JOIN classes c ON c.oid = conrelid
        WHERE k.oid >= 16384 AND (c.oid IS NOT NULL OR contypid <> 0) AND contype NOT IN ('n', 't') AND conparentid = 0
    UNION ALL SELECT 'pg_trigger'::regclass, t.oid, 0, relnamespace, format('TRIGGER %s on %s', tgname, relname),
        concat_ws(' ', tgenabled, pg_get_triggerdef(t.oid))
        FROM classes c JOIN pg_trigger t ON tgrelid = c.oid
        WHERE (NOT tgisinternal OR tgparentid <> 0 AND tgconstraint = 0) AND tgname <> 'alluvium_fence'
    UNION ALL SELECT 'pg_rewrite'::regclass, r.oid, 0, relnamespace, format('RULE %s on %s', rulename, relname),
        concat_ws(' ', ev_enabled, pg_get_ruledef(r.oid))
        FROM classes c JOIN pg_rewrite r ON ev_class = c.oid WHERE rulename <> '_RETURN'
    UNION ALL SELECT 'pg_policy'::regclass, p.oid, 0, relnamespace, format('POLICY %s on %s', polname, relname),
        concat(polcmd, polpermissive, ' USING ', pg_get_expr(polqual, polrelid), ' WITH CHECK ', pg_get_expr(polwithcheck, polrelid))
        FROM pg_policy p JOIN pg_class c ON c.oid = polrelid
    UNION ALL SELECT 'pg_proc'::regclass, p.oid, 0, pronamespace, format('ROUTINE %s(%s)', proname, oidvectortypes(proargtypes)),
        CASE prokind WHEN 'a' THEN concat_ws(' ', aggtransfn, aggfinalfn, aggtranstype::regtype, agginitval) ELSE pg_get_functiondef(p.oid) END
        FROM pg_proc p LEFT JOIN pg_aggregate ON aggfnoid = p.oid
        WHERE p.oid >= 16384 AND ('pg_proc'::regclass::oid, p.oid) NOT IN (TABLE members)
            AND NOT (prorettype, proname) IN (SELECT oid, typname FROM pg_type WHERE typtype IN ('r', 'm'))
    UNION ALL SELECT 'pg_type'::regclass, t.oid, 0, typnamespace, 'TYPE ' || typname,
        CASE typtype WHEN 'd' THEN concat_ws(' ', format_type(typbasetype, typtypmod), typnotnull, typdefault)
            WHEN 'e' THEN (SELECT array_agg(enumlabel ORDER BY enumsortorder)::text FROM pg_enum WHERE enumtypid = t.oid)
            ELSE (SELECT rngsubtype::regtype::text FROM pg_range WHERE rngtypid = t.oid) END
        FROM pg_type t WHERE oid >= 16384 AND typtype IN ('d', 'e', 'r')
    UNION ALL SELECT 'pg_operator'::regclass, oid, 0, oprnamespace,
        format('OPERATOR %s(%s, %s)', oprname, oprleft::regtype, oprright::regtype), oprcode::text
        FROM pg_operator WHERE oid >= 16384 AND oprresult <> 0
    UNION ALL SELECT 'pg_opclass'::regclass, oid, 0, opcnamespace, 'OPERATOR CLASS ' || opcname, concat_ws(' ', opcintype::regtype, opcdefault)
        FROM pg_opclass WHERE oid >= 16384
    UNION ALL SELECT 'pg_cast'::regclass, oid, 0, 0, format('CAST (%s AS %s)', castsource::regtype, casttarget::regtype),
        concat_ws(' ', castfunc::regprocedure, castcontext, castmethod)
        FROM pg_cast WHERE oid >= 16384 AND casttarget NOT IN (SELECT rngmultitypid FROM pg_range)
    UNION ALL SELECT 'pg_collation'::regclass, oid, 0, collnamespace, 'COLLATION ' || collname,
        concat_ws(' ', collprovider, collisdeterministic,
            coalesce(to_jsonb(c) ->> 'colllocale', to_jsonb(c) ->> 'colliculocale', collcollate::text), to_jsonb(c) ->> 'collicurules')
        FROM pg_collation c WHERE oid >= 16384
    UNION ALL SELECT 'pg_ts_config'::regclass, c.oid, 0, cfgnamespace, 'TEXT SEARCH CONFIGURATION ' || cfgname,
        (SELECT string_agg(maptokentype || ' ' || mapdict::regdictionary::text, ' ' ORDER BY maptokentype, mapseqno)
            FROM pg_ts_config_map WHERE mapcfg = c.oid)
        FROM pg_ts_config c WHERE oid >= 16384
    UNION ALL SELECT 'pg_ts_dict'::regclass, oid, 0, dictnamespace, 'TEXT SEARCH DICTIONARY ' || dictname, dictinitoption
        FROM pg_ts_dict WHERE oid >= 16384
    UNION ALL SELECT 'pg_statistic_ext'::regclass, oid, 0, stxnamespace, 'STATISTICS ' || stxname, pg_get_statisticsobjdef(oid)
        FROM pg_statistic_ext
    UNION ALL SELECT 'pg_event_trigger'::regclass, oid, 0, 0, 'EVENT TRIGGER ' || evtname,
        concat_ws(' ', evtevent, evtfoid::regprocedure, evtenabled, evttags)
        FROM pg_event_trigger WHERE evtname !~ '^alluvium_ddl_'
    UNION ALL SELECT 'pg_extension'::regclass, oid, 0, 0, 'EXTENSION ' || extname, extnamespace::regnamespace::text FROM pg_extension)
-- The comment counts, because it has the word lists of a dictionary.
SELECT coalesce(nspname, ''), concat_ws(' ', 'in schema ' || nspname || ',', label),
    left(encode(sha256(convert_to(
        concat(definition, CASE WHEN class <> 'pg_extension'::regclass THEN ' ' || description END), 'UTF8')), 'hex'), 12)
FROM definitions LEFT JOIN pg_namespace n ON n.oid = schema LEFT JOIN pg_description ON (classoid, objoid, objsubid) = (class, object, part)
WHERE (class, object) NOT IN (TABLE members)
    AND (schema = 0 OR nspname !~ '^pg_' AND nspname NOT IN ('information_schema', 'alluvium', 'alluvium_import'))
