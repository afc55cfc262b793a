-- Lets PostgreSQL 14 or later publish its DDL as rows of alluvium.ddl. Run it as a superuser; DROP SCHEMA alluvium CASCADE undoes it.
-- A statement that a subscriber could not repeat is recorded as a comment with the reason, which stops the subscription.
CREATE SCHEMA alluvium;
CREATE TABLE alluvium.ddl (role text, settings text, statement text);
-- Whether the current role is a superuser or can become one. Its name may be that of a superuser at the subscriber alone.
CREATE FUNCTION alluvium.is_superuser() RETURNS bool STABLE RETURN EXISTS (
    SELECT FROM pg_roles
    WHERE rolsuper AND pg_has_role(oid, CASE WHEN current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END));
-- The triggers run with the rights of each statement's role, which can record statements only in its own name.
-- A policy would not bind a role with BYPASSRLS.
ALTER TABLE alluvium.ddl REPLICA IDENTITY FULL, ADD CONSTRAINT own_role CHECK (role IS NOT DISTINCT FROM current_user),
    ADD CONSTRAINT own_rights CHECK (settings::jsonb ->> 'superuser' <> 'true' OR alluvium.is_superuser());

-- Only the log needs the rows. The table stays empty, so every role that runs pg_dump may read it.
CREATE FUNCTION alluvium.discard() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp SET enable_seqscan = off AS $$
BEGIN
    DELETE FROM alluvium.ddl WHERE ctid = NEW.ctid;
    RETURN NULL;
END $$;
CREATE TRIGGER discard AFTER INSERT ON alluvium.ddl FOR EACH ROW EXECUTE FUNCTION alluvium.discard();
ALTER TABLE alluvium.ddl ENABLE ALWAYS TRIGGER discard;

-- The statements of a query string that fire event triggers. NULL if counting their events would not tell which one is running.
CREATE FUNCTION alluvium.statements(query text) RETURNS text[] LANGUAGE plpgsql STRICT AS $body$
DECLARE
    -- The beginnings of a statement after which the name of a role follows.
    names_role CONSTANT text := '^((grant|revoke|alter default|drop owned)\M.*|(create|alter) policy [^(]*) (to|from|by|role|user|group|,)$'
        '|^alter .* owner to$|^create schema (.* )?authorization$|^create schema .* grant .* to( \S+ ,)*$';
    statements text[] := '{}';
    tokens text[] := '{}';  -- of the present statement
    words text[] := '{}';   -- the same without quoted parts, comments and spaces
    token text; previous text := ''; outline text;
    closer text;            -- the token that ends the present quotation or comment
    comments int := 0; blocks int := 0;
    has_escapes bool; is_escaped bool := false; loses_count bool := false;
BEGIN
    FOR token IN SELECT (regexp_matches(query || E'\n;', '--|/\*|\*/|\$(?:[[:alpha:]_]\w*)?\$|\w+| +|.', 'g'))[1] LOOP
        IF is_escaped THEN
            is_escaped := false;
        ELSIF closer = '*/' THEN
            comments := comments + CASE token WHEN '/*' THEN 1 WHEN '*/' THEN -1 ELSE 0 END;
            closer := CASE WHEN comments > 0 THEN closer END;
        ELSIF closer IS NOT NULL THEN
            is_escaped := closer = '''' AND has_escapes AND token = E'\\';
            closer := nullif(closer, token);
        ELSIF token = '--' THEN
            closer := E'\n';
        ELSIF token = '/*' THEN
            closer := '*/'; comments := 1;
        ELSIF token IN ('''', '"') OR token LIKE '$%$' AND previous !~ '^\w' THEN
            closer := token; words := words || '?'::text;
            has_escapes := lower(previous) = 'e' OR previous = '''' AND has_escapes;
        ELSIF token = ';' AND blocks = 0 THEN
            outline := array_to_string(words, ' ') || ' ';
            loses_count := loses_count OR outline ~ '^(rollback|abort|reset all|explain) ';
            IF outline ~ '^(create|alter|drop|comment|refresh|import|security|(grant|revoke) .* on) '
                    AND outline !~ '^(\w+|comment on) (role|user(?! mapping)|group|database|tablespace|event trigger|system) '
                    AND outline !~ '^(grant|revoke|security) .* on (database|tablespace|parameter|role) (?!to |from |[.,])'
                OR outline ~ '^(select|with) .*(?<! insert| merge) into '
            THEN
                statements := statements || rtrim(array_to_string(tokens, ''), E' \n');
            END IF;
            tokens := '{}'; words := '{}';
        ELSIF token !~ '^\s' THEN
            -- As the name of a role, this word would mean the owner of the subscription at a subscriber.
            IF lower(token) = 'session_user' AND array_to_string(words, ' ') ~ names_role THEN
                token := quote_ident(session_user);
            END IF;
            blocks := blocks + CASE
                WHEN lower(token) = 'atomic' AND words[cardinality(words)] = 'begin' OR lower(token) = 'case' AND blocks > 0 THEN 1
                WHEN lower(token) = 'end' AND blocks > 0 THEN -1 ELSE 0 END;
            words := words || lower(token);
        END IF;
        IF cardinality(words) > 0 THEN
            tokens := tokens || token;
        END IF;
        previous := token;
    END LOOP;
    RETURN CASE WHEN closer IS NULL AND blocks = 0 AND NOT (loses_count AND cardinality(statements) > 1) THEN statements END;
END $body$;

-- The running statement, or NULL. It must be called once for each. `context` is the call stack beneath the event trigger.
CREATE FUNCTION alluvium.running_statement(context text) RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    query text := extract(epoch FROM statement_timestamp()) || ' ' || hashtextextended(current_query(), 0);
    remaining text[];
BEGIN
    IF context IS NOT NULL THEN
        remaining := alluvium.statements(substring(context FROM '^SQL statement "(.*?)"\nPL/pgSQL function '));
        RETURN CASE WHEN cardinality(remaining) = 1 THEN remaining[1] END;
    END IF;
    IF current_setting('alluvium_ddl.query', true) = query THEN
        remaining := nullif(current_setting('alluvium_ddl.remaining'), '');
    ELSE
        remaining := alluvium.statements(current_query());
    END IF;
    PERFORM set_config('alluvium_ddl.query', query, false), set_config('alluvium_ddl.remaining', remaining[2:]::text, false);
    RETURN remaining[1];
END $$;

-- Replaces a note that one event leaves for a later one, and returns the former note.
CREATE FUNCTION alluvium.swap(name text, note text DEFAULT '') RETURNS text LANGUAGE plpgsql AS $$
DECLARE
    former text := nullif(current_setting('alluvium_ddl.' || name, true), '');
BEGIN
    PERFORM set_config('alluvium_ddl.' || name, note, true);
    RETURN former;
END $$;

-- Statements that give new columns the values which their stable defaults had here. `known` has the columns that are not new.
CREATE FUNCTION alluvium.pinned_defaults(known text[]) RETURNS SETOF text LANGUAGE sql AS $$
    SELECT DISTINCT format('ALTER TABLE %s ALTER %I TYPE %s%s USING (%L::text[])[1]::%3$s', c.objid::regclass, a.attname,
        format_type(a.atttypid, a.atttypmod), ' COLLATE ' || nullif(a.attcollation, t.typcollation)::regcollation, a.attmissingval::text)
    FROM pg_event_trigger_ddl_commands() c
    JOIN pg_attribute a ON a.attrelid = c.objid OR a.attrelid IN (SELECT relid FROM pg_partition_tree(c.objid))
    JOIN pg_type t ON t.oid = a.atttypid
    LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
    WHERE c.object_type = 'table' AND a.atthasmissing AND age(a.xmin) <= 0 AND a.attrelid || '.' || a.attnum <> ALL (known)
        AND (d.oid IS NULL OR d.adbin::text ~ 'SQLVALUEFUNCTION|COERCEVIAIO' OR EXISTS (
            SELECT FROM regexp_matches(d.adbin::text, 'funcid (\d+)', 'g') called JOIN pg_proc p ON p.oid = called[1]::oid
            WHERE p.provolatile <> 'i'))
$$;

-- Statements that give a routine the values which SET FROM CURRENT had here. A subscriber has other values, even of the search path.
CREATE FUNCTION alluvium.pinned_settings(statement text) RETURNS SETOF text LANGUAGE sql AS $$
    SELECT format('ALTER ROUTINE %s SET %I TO %s', p.oid::regprocedure, name, CASE name WHEN 'search_path' THEN (
        SELECT coalesce(string_agg(quote_literal(coalesce(replace(part[1], '""', '"'), lower(part[2]))), ', '), '''''')
        FROM regexp_matches(value, '"((?:[^"]|"")*)"|([^", ]+)', 'g') part) ELSE quote_literal(value) END)
    FROM pg_event_trigger_ddl_commands() c JOIN pg_proc p ON c.classid = 'pg_proc'::regclass AND p.oid = c.objid,
        unnest(p.proconfig) setting, split_part(setting, '=', 1) name, substr(setting, length(name) + 2) value
    WHERE statement ~* '\mcurrent\M' AND strpos(lower(statement), lower(substring(name FROM '[^.]*$'))) > 0
$$;

-- Whether a statement that has rewritten a table, for the reasons of pg_event_trigger_table_rewrite_reason, may compute other rows elsewhere.
CREATE FUNCTION alluvium.is_unrepeatable(statement text, reasons int) RETURNS bool LANGUAGE sql STRICT AS $$
    SELECT reasons & 1 <> 0 OR reasons & 2 <> 0 AND statement !~* '\mstored\M'
        OR statement ~* '\m(current_(date|time|timestamp)|localtime(stamp)?|session_user|(big|small)?serial\d?|as\s+identity)\M'
        OR EXISTS (
            SELECT FROM regexp_matches(statement, '(\w+)"?\s*\(', 'g') called JOIN pg_proc p ON p.proname IN (called[1], lower(called[1]))
            GROUP BY p.proname HAVING bool_and(p.provolatile <> 'i'))
$$;

-- Records statements that replace a subscriber's rows of a locked table. An UPDATE here would fire triggers, and need an unchanged key.
CREATE FUNCTION alluvium.resend(relation regclass) RETURNS void LANGUAGE plpgsql
SET DateStyle = ISO SET IntervalStyle = iso_8601 SET extra_float_digits = 3 SET row_security = off AS $$
DECLARE
    settings CONSTANT text := jsonb_build_object('search_path', 'pg_catalog', 'array_nulls', 'on', 'superuser', alluvium.is_superuser()::text);
    max_rows CONSTANT int := 500; max_bytes CONSTANT int := 262144;  -- at which a statement ends
    names text; literals text; tuple text; source refcursor;
    batch text[] := '{}'; bytes int := 0;
BEGIN
    SELECT string_agg(quote_ident(attname), ', ' ORDER BY attnum), string_agg(format('format(''%%L'', %I) COLLATE "C"', attname), ', ' ORDER BY attnum)
    INTO names, literals FROM pg_attribute WHERE attrelid = relation AND attnum > 0 AND NOT attisdropped AND attgenerated = '';
    INSERT INTO alluvium.ddl VALUES (current_user, settings, format('TRUNCATE ONLY %s', relation));
    OPEN source NO SCROLL FOR EXECUTE format('SELECT array_to_string(ARRAY[%s], '','') FROM ONLY %s', literals, relation);
    LOOP
        FETCH source INTO tuple;
        IF bytes > 0 AND (tuple IS NULL OR cardinality(batch) = max_rows OR bytes >= max_bytes) THEN
            INSERT INTO alluvium.ddl VALUES (current_user, settings,
                format('INSERT INTO %s (%s) OVERRIDING SYSTEM VALUE VALUES (%s)', relation, names, array_to_string(batch, '),(')));
            batch := '{}'; bytes := 0;
        END IF;
        EXIT WHEN tuple IS NULL;
        batch := batch || tuple; bytes := bytes + octet_length(tuple);
    END LOOP;
    CLOSE source;
END $$;

-- Records the statement of an event.
CREATE FUNCTION alluvium.record(tag text, context text, settings jsonb) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    statement text := alluvium.running_statement(context);
    has_dropped bool := alluvium.swap('dropped') IS NOT NULL;
    drops int := coalesce(alluvium.swap('drops'), '0');
    rewritten int := alluvium.swap('rewritten');
    tables oid[] := string_to_array(alluvium.swap('tables'), ',');
    known text[] := alluvium.swap('columns');
    is_unlogged bool; obstacle text;
BEGIN
    IF tag IN ('CREATE TABLE AS', 'SELECT INTO') THEN
        IF statement ~* '^(create|.*\minto)\s+((local\s+|global\s+)?temp(orary)?\s|(table\s+)?pg_temp\.)' THEN
            RETURN;
        END IF;
        is_unlogged := statement ~* '^(create|.*\minto)\s+unlogged\s';
    ELSIF tag ~ 'PUBLICATION|SUBSCRIPTION' OR NOT has_dropped AND tag <> 'DROP OWNED' AND NOT EXISTS (
        SELECT FROM pg_event_trigger_ddl_commands() WHERE object_type NOT IN ('publication', 'subscription')
            AND coalesce(object_identity, '') !~ '(^| )(pg_temp(_\d+)?|alluvium|alluvium_import)(\.|$)')
    THEN
        RETURN;
    ELSE
        is_unlogged := tag ~ ' TABLE$' AND EXISTS (
            SELECT FROM pg_event_trigger_ddl_commands() JOIN pg_class c ON c.oid = objid WHERE c.relpersistence = 'u');
    END IF;
    tables := ARRAY(SELECT oid FROM pg_class
        WHERE oid = ANY (tables) AND (relkind, relpersistence) = ('r', 'p') AND alluvium.is_unrepeatable(statement, rewritten));
    obstacle := CASE
        WHEN tag ~ 'USER MAPPING|SERVER|FOREIGN' THEN 'it may hold credentials'
        WHEN statement IS NULL OR tag <> 'SELECT INTO' AND statement NOT ILIKE split_part(tag, ' ', 1) || '%' THEN 'its text is unknown'
        WHEN is_unlogged THEN 'the rows of an unlogged table are not published'
        WHEN EXISTS (SELECT FROM unnest(tables) t WHERE row_security_active(t) OR NOT has_table_privilege(t, 'SELECT'))
            THEN 'it has rewritten rows that its role cannot read, with values that cannot be computed again' END;
    IF obstacle IS NOT NULL THEN
        RAISE WARNING 'this % stops the replication to Alluvium: %', tag, obstacle;
        statement := format('-- %s: %s', tag, obstacle);
    ELSIF tag = 'DROP OWNED' THEN
        -- REASSIGN OWNED fires no event trigger, so the role may own more at a subscriber. That one refuses to drop more objects.
        statement := format('/* drops %s */ %s', drops, statement);
    END IF;
    INSERT INTO alluvium.ddl VALUES (current_user, settings, statement);
    IF known IS NOT NULL AND statement ~* '\madd\M' THEN
        INSERT INTO alluvium.ddl SELECT current_user, settings, alluvium.pinned_defaults(known);
    END IF;
    IF tag ~ '^(CREATE|ALTER) (FUNCTION|PROCEDURE|ROUTINE)$' THEN
        INSERT INTO alluvium.ddl SELECT current_user, settings, alluvium.pinned_settings(statement);
    END IF;
    PERFORM alluvium.resend(t) FROM unnest(tables) t WHERE obstacle IS NULL;
END $$;

-- The tables that owe their REPLICA IDENTITY FULL to these triggers. It is unlogged so that it is not published.
CREATE UNLOGGED TABLE alluvium.keyless (relid oid PRIMARY KEY);

CREATE FUNCTION alluvium.mark_keyless(relation oid, is_keyless bool) RETURNS void LANGUAGE plpgsql SECURITY DEFINER
SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF (SELECT pg_has_role(session_user, relowner, 'MEMBER') FROM pg_class WHERE oid = relation) THEN
        DELETE FROM alluvium.keyless WHERE relid = relation;
        INSERT INTO alluvium.keyless SELECT relation WHERE is_keyless;
    END IF;
END $$;

-- A published table without a replica identity would refuse UPDATE and DELETE. So it has FULL until it gets a primary key.
CREATE FUNCTION alluvium.adjust_identities() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    relation regclass; identity "char"; has_key bool; is_marked bool;
BEGIN
    FOR relation, identity, has_key, is_marked IN
        SELECT DISTINCT c.oid, c.relreplident, EXISTS (SELECT FROM pg_index WHERE indrelid = c.oid AND indisprimary AND indimmediate),
            c.oid IN (TABLE alluvium.keyless)
        FROM pg_event_trigger_ddl_commands() LEFT JOIN pg_partition_tree(objid) ON true JOIN pg_class c ON c.oid = coalesce(relid, objid)
        WHERE (c.relkind, c.relpersistence) = ('r', 'p') AND pg_has_role(c.relowner, 'USAGE')
    LOOP
        IF identity = 'd' AND NOT has_key THEN
            EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', relation);
            PERFORM alluvium.mark_keyless(relation, true);
        ELSIF is_marked AND (identity <> 'f' OR current_query() ~* 'replica\s+identity') THEN
            PERFORM alluvium.mark_keyless(relation, false);
        ELSIF is_marked AND has_key THEN
            EXECUTE format('ALTER TABLE %s REPLICA IDENTITY DEFAULT', relation);
        END IF;
    END LOOP;
END $$;

-- From version 18 on, a published table refuses UPDATE and DELETE if its replica identity has a generated column. So the DDL fails instead.
CREATE FUNCTION alluvium.require_updatable() RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    relation regclass;
BEGIN
    WITH RECURSIVE altered (oid) AS (
        SELECT objid FROM pg_event_trigger_ddl_commands() UNION SELECT inhrelid FROM pg_inherits JOIN altered ON inhparent = oid)
    SELECT c.oid INTO relation FROM altered JOIN pg_class c USING (oid) JOIN pg_attribute ON attrelid = c.oid
    WHERE (relkind, relpersistence) = ('r', 'p') AND attgenerated <> '' AND NOT attisdropped AND (relreplident = 'f' OR EXISTS (
        SELECT FROM pg_index WHERE indrelid = c.oid AND attnum = ANY (indkey[:indnkeyatts - 1])
            AND CASE relreplident WHEN 'd' THEN indisprimary WHEN 'i' THEN indisreplident END));
    IF FOUND THEN
        RAISE feature_not_supported USING MESSAGE = format('table %s could not be updated while it is replicated to Alluvium', relation),
            DETAIL = 'Its replica identity would contain a generated column.',
            HINT = 'Give it a primary key of ordinary columns, with REPLICA IDENTITY DEFAULT, in this statement or before it.';
    END IF;
END $$;

CREATE FUNCTION alluvium.handle(event text, tag text, stack text, path name[], conforming text) RETURNS void LANGUAGE plpgsql
SET search_path = pg_catalog, pg_temp SET standard_conforming_strings = on SET row_security = on AS $$
DECLARE
    is_extension bool := tag IN ('CREATE EXTENSION', 'ALTER EXTENSION');
    is_start bool := event = 'ddl_command_start';
    -- The number of running statements about extensions. The statements of their scripts are not recorded.
    depth int := coalesce(nullif(current_setting('alluvium_ddl.extension', true), ''), '0');
    settings jsonb;
BEGIN
    IF current_setting('alluvium.publish_ddl', true) = 'off' AND (SELECT rolsuper FROM pg_roles WHERE rolname = session_user) THEN
        RETURN;
    ELSIF is_extension AND event LIKE 'ddl%' THEN
        -- The script of an extension may itself contain ALTER EXTENSION.
        depth := greatest(depth + CASE WHEN is_start THEN 1 ELSE -1 END, 0);
        PERFORM alluvium.swap('extension', depth::text);
    END IF;
    IF depth > 0 OR tag = 'REINDEX' THEN
        RETURN;
    ELSIF event = 'sql_drop' THEN
        PERFORM alluvium.swap('dropped', 'some') FROM pg_event_trigger_dropped_objects()
        WHERE original AND NOT is_temporary AND object_identity !~ '(^| )(pg_temp(_\d+)?|alluvium|alluvium_import)(\.|$)';
        PERFORM alluvium.swap('drops', count(*)::text) FROM pg_event_trigger_dropped_objects()
        WHERE NOT is_temporary AND object_type IN ('table', 'view', 'materialized view', 'sequence', 'function', 'procedure', 'aggregate');
    ELSIF event = 'table_rewrite' THEN
        PERFORM alluvium.swap('rewritten', pg_event_trigger_table_rewrite_reason()::text),
            alluvium.swap('tables', concat_ws(',', alluvium.swap('tables'), pg_event_trigger_table_rewrite_oid()))
        WHERE pg_relation_size(pg_event_trigger_table_rewrite_oid()) > 0;
    ELSIF is_start AND tag = 'ALTER TABLE' THEN
        PERFORM alluvium.swap('columns', ARRAY(SELECT attrelid || '.' || attnum FROM pg_attribute WHERE atthasmissing)::text);
    -- A table must be defined before its rows.
    ELSIF is_start = (tag IN ('CREATE TABLE AS', 'SELECT INTO')) THEN
        SELECT jsonb_object_agg(name, current_setting(name)) || jsonb_build_object('standard_conforming_strings', conforming,
            'superuser', alluvium.is_superuser()::text,
            'transaction_time', ((extract(epoch FROM now()) - 946684800) * 1000000)::bigint::text,
            'search_path', array_to_string(ARRAY(SELECT quote_ident(part) FROM unnest(path) part WHERE part !~ '^pg_temp'), ', '))
        INTO settings FROM unnest(ARRAY['DateStyle', 'IntervalStyle', 'TimeZone', 'array_nulls', 'bytea_output',
            'default_text_search_config', 'extra_float_digits', 'transform_null_equals']) name;
        PERFORM alluvium.record(tag, substring(stack FROM '\n(.*)'), settings);
    END IF;
    IF event = 'ddl_command_end' AND tag ~ 'TABLE|SELECT INTO|CREATE SCHEMA' THEN
        PERFORM alluvium.adjust_identities();
        PERFORM alluvium.require_updatable() WHERE current_setting('server_version_num')::int >= 180000;
    END IF;
END $$;

-- It runs under the statement's settings, so all its names are qualified.
CREATE FUNCTION alluvium.capture_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$
DECLARE
    stack pg_catalog.text;
BEGIN
    GET DIAGNOSTICS stack = PG_CONTEXT;
    PERFORM alluvium.handle(TG_EVENT, TG_TAG, stack, pg_catalog.current_schemas(false), pg_catalog.current_setting('standard_conforming_strings'));
END $$;

-- Default privileges may have let a role add a trigger or overload a function. Its code would run as every role that issues DDL.
DO $$
DECLARE
    receiver text;
BEGIN
    FOR receiver IN
        SELECT DISTINCT CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END
        FROM (SELECT nspowner, nspacl FROM pg_namespace WHERE nspname = 'alluvium'
            UNION ALL SELECT relowner, relacl FROM pg_class WHERE relnamespace = 'alluvium'::regnamespace) objects (owner, acl),
            aclexplode(acl)
        WHERE grantee <> owner
    LOOP
        EXECUTE format('REVOKE ALL ON SCHEMA alluvium FROM %1$s; REVOKE ALL ON ALL TABLES IN SCHEMA alluvium FROM %1$s', receiver);
    END LOOP;
END $$;
GRANT USAGE ON SCHEMA alluvium TO PUBLIC;
GRANT SELECT ON ALL TABLES IN SCHEMA alluvium TO PUBLIC;
GRANT INSERT ON alluvium.ddl TO PUBLIC;
GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA alluvium TO PUBLIC;
CREATE EVENT TRIGGER alluvium_ddl_start ON ddl_command_start EXECUTE FUNCTION alluvium.capture_ddl();
CREATE EVENT TRIGGER alluvium_ddl_drop ON sql_drop EXECUTE FUNCTION alluvium.capture_ddl();
CREATE EVENT TRIGGER alluvium_ddl_rewrite ON table_rewrite EXECUTE FUNCTION alluvium.capture_ddl();
CREATE EVENT TRIGGER alluvium_ddl_end ON ddl_command_end EXECUTE FUNCTION alluvium.capture_ddl();
-- Some migrations set session_replication_role.
ALTER EVENT TRIGGER alluvium_ddl_start ENABLE ALWAYS;
ALTER EVENT TRIGGER alluvium_ddl_drop ENABLE ALWAYS;
ALTER EVENT TRIGGER alluvium_ddl_rewrite ENABLE ALWAYS;
ALTER EVENT TRIGGER alluvium_ddl_end ENABLE ALWAYS;
