-- The stored objects of postgis. The placeholders are its schema and the OIDs of two types. Other names are those of pg_catalog.
-- A quoted body must not contain the name of the schema, which could end the quotation. It finds the built-in objects of the
-- extension in pg_catalog.

CREATE TYPE {own}.geometry_dump AS (path integer[], geom {own}.geometry);

-- NULL gives no rows even without STRICT, which would keep the planner from inlining a call in FROM.
CREATE FUNCTION {own}.st_dump({own}.geometry) RETURNS SETOF {own}.geometry_dump IMMUTABLE PARALLEL SAFE
    BEGIN ATOMIC SELECT path, geom FROM {own}.postgis_dump($1); END;

CREATE FUNCTION {own}.st_dumppoints({own}.geometry) RETURNS SETOF {own}.geometry_dump IMMUTABLE PARALLEL SAFE
    BEGIN ATOMIC SELECT path, geom FROM {own}.postgis_dump_points($1); END;

CREATE FUNCTION {own}.postgis_refuse_system() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    RAISE feature_not_supported USING MESSAGE = 'changing spatial_ref_sys is not supported';
END
$$;

CREATE VIEW {own}.spatial_ref_sys AS
SELECT srid, auth_name::varchar(256) AS auth_name, srid AS auth_srid, srtext::varchar(2048) AS srtext,
    proj4text::varchar(2048) AS proj4text
FROM {own}.postgis_builtin_systems();

-- A dump of PostGIS has a COPY into this relation, which has no rows unless a user has added a system.
CREATE TRIGGER refuse_change INSTEAD OF INSERT OR UPDATE OR DELETE ON {own}.spatial_ref_sys
    FOR EACH ROW EXECUTE FUNCTION {own}.postgis_refuse_system();

-- A column without a type modifier is described by the constraints that AddGeometryColumn makes.
CREATE VIEW {own}.geometry_columns AS
SELECT current_database()::varchar(256) AS f_table_catalog, n.nspname AS f_table_schema, c.relname AS f_table_name,
    a.attname AS f_geometry_column,
    coalesce({own}.postgis_typmod_dims(a.atttypmod), substring(checks.text, 'st_ndims\([^=]*= (\d)')::integer, 2) AS coord_dimension,
    coalesce(nullif({own}.postgis_typmod_srid(a.atttypmod), 0), substring(checks.text, 'st_srid\([^=]*= (\d+)')::integer, 0) AS srid,
    coalesce(
        nullif(regexp_replace(upper({own}.postgis_typmod_type(a.atttypmod)), 'ZM?$', ''), 'GEOMETRY'),
        substring(checks.text, 'geometrytype\([^=]*= ''(\w+)'''),
        'GEOMETRY')::varchar(30) AS type
FROM pg_attribute a
    JOIN pg_class c ON c.oid = a.attrelid
    JOIN pg_namespace n ON n.oid = c.relnamespace
    CROSS JOIN LATERAL (
        SELECT string_agg(pg_get_constraintdef(k.oid), ' ') AS text
        FROM pg_constraint k WHERE k.conrelid = c.oid AND k.contype = 'c' AND k.conkey = ARRAY[a.attnum]) checks
WHERE a.atttypid = {geometry} AND NOT a.attisdropped AND c.relkind IN ('r', 'v', 'm', 'f', 'p')
    AND NOT pg_is_other_temp_schema(n.oid) AND has_table_privilege(c.oid, 'SELECT');

CREATE VIEW {own}.geography_columns AS
SELECT current_database() AS f_table_catalog, n.nspname AS f_table_schema, c.relname AS f_table_name,
    a.attname AS f_geography_column, {own}.postgis_typmod_dims(a.atttypmod) AS coord_dimension,
    {own}.postgis_typmod_srid(a.atttypmod) AS srid, {own}.postgis_typmod_type(a.atttypmod) AS type
FROM pg_attribute a
    JOIN pg_class c ON c.oid = a.attrelid
    JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE a.atttypid = {geography} AND NOT a.attisdropped AND c.relkind IN ('r', 'v', 'm', 'f', 'p')
    AND NOT pg_is_other_temp_schema(n.oid) AND has_table_privilege(c.oid, 'SELECT');

GRANT SELECT ON {own}.spatial_ref_sys, {own}.geometry_columns, {own}.geography_columns TO PUBLIC;

CREATE FUNCTION {own}.find_srid(varchar, varchar, varchar) RETURNS integer LANGUAGE plpgsql STABLE STRICT
    SET search_path = pg_catalog, {own}, pg_temp AS $$
DECLARE
    result integer;
BEGIN
    SELECT srid INTO result FROM geometry_columns
    WHERE f_geometry_column = $3
        AND (f_table_name = $2 AND ($1 = '' OR f_table_schema = $1) OR $1 = '' AND f_table_schema || '.' || f_table_name = $2);
    IF NOT FOUND THEN
        RAISE EXCEPTION 'find_srid() - could not find the corresponding SRID';
    END IF;
    RETURN result;
END
$$;

-- Returns the table that the arguments of the following functions name. An empty schema stands for the search path.
CREATE FUNCTION {own}.postgis_table(schema_name text, table_name text) RETURNS regclass STABLE STRICT
    RETURN (CASE WHEN schema_name = '' THEN '' ELSE quote_ident(schema_name) || '.' END || quote_ident(table_name))::regclass;

CREATE FUNCTION {own}.postgis_add_column(target regclass, column_name text, srid integer, kind text, dimensions integer, use_typmod boolean)
    RETURNS text LANGUAGE plpgsql STRICT SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    system integer := greatest(srid, 0);
    flat text := regexp_replace(upper(kind), 'M$', '');
    suffix text := CASE WHEN dimensions = 4 THEN 'ZM' WHEN flat <> upper(kind) THEN 'M' WHEN dimensions = 3 THEN 'Z' ELSE '' END;
BEGIN
    IF flat !~ '^(GEOMETRY(COLLECTION)?|(MULTI)?(POINT|LINESTRING|POLYGON))$' THEN
        RAISE EXCEPTION 'Invalid type name "%(%)"', kind, dimensions;
    ELSIF dimensions NOT BETWEEN 2 AND 4 OR flat <> upper(kind) AND dimensions <> 3 THEN
        RAISE EXCEPTION 'invalid dimension';
    ELSIF system > 0 AND NOT EXISTS (SELECT FROM pg_catalog.postgis_builtin_systems() known WHERE known.srid = system) THEN
        RAISE EXCEPTION 'AddGeometryColumn() - invalid SRID';
    END IF;
    IF use_typmod THEN
        EXECUTE format('ALTER TABLE %s ADD %I pg_catalog.geometry(%s, %s)', target, column_name, flat || suffix, system);
    ELSE
        EXECUTE format('ALTER TABLE %s ADD %I pg_catalog.geometry', target, column_name);
        EXECUTE format('ALTER TABLE %s ADD CONSTRAINT %I CHECK (pg_catalog.st_srid(%I) = %s)',
            target, 'enforce_srid_' || column_name, column_name, system);
        EXECUTE format('ALTER TABLE %s ADD CONSTRAINT %I CHECK (pg_catalog.st_ndims(%I) = %s)',
            target, 'enforce_dims_' || column_name, column_name, dimensions);
        IF flat <> 'GEOMETRY' THEN
            EXECUTE format('ALTER TABLE %s ADD CONSTRAINT %I CHECK (pg_catalog.geometrytype(%I) = %L OR %I IS NULL)',
                target, 'enforce_geotype_' || column_name, column_name, upper(kind), column_name);
        END IF;
    END IF;
    RETURN format('%s.%s SRID:%s TYPE:%s DIMS:%s ', target, column_name, system, kind, dimensions);
END
$$;

CREATE FUNCTION {own}.addgeometrycolumn(catalog_name varchar, schema_name varchar, table_name varchar, column_name varchar,
    new_srid_in integer, new_type varchar, new_dim integer, use_typmod boolean DEFAULT true) RETURNS text STRICT
    RETURN {own}.postgis_add_column({own}.postgis_table(schema_name, table_name), column_name, new_srid_in, new_type, new_dim, use_typmod);

CREATE FUNCTION {own}.addgeometrycolumn(schema_name varchar, table_name varchar, column_name varchar,
    new_srid integer, new_type varchar, new_dim integer, use_typmod boolean DEFAULT true) RETURNS text STRICT
    RETURN {own}.postgis_add_column({own}.postgis_table(schema_name, table_name), column_name, new_srid, new_type, new_dim, use_typmod);

CREATE FUNCTION {own}.addgeometrycolumn(table_name varchar, column_name varchar,
    new_srid integer, new_type varchar, new_dim integer, use_typmod boolean DEFAULT true) RETURNS text STRICT
    RETURN {own}.postgis_add_column({own}.postgis_table('', table_name), column_name, new_srid, new_type, new_dim, use_typmod);

CREATE FUNCTION {own}.postgis_drop_column(target regclass, column_name text) RETURNS text LANGUAGE plpgsql STRICT
    SET search_path = pg_catalog, pg_temp AS $$
BEGIN
    IF NOT EXISTS (SELECT FROM pg_attribute WHERE attrelid = target AND attname = column_name AND atttypid = {geometry}) THEN
        RAISE EXCEPTION 'column not found in geometry_columns table';
    END IF;
    EXECUTE format('ALTER TABLE %s DROP %I', target, column_name);
    RETURN format('%s.%s effectively removed.', target, column_name);
END
$$;

CREATE FUNCTION {own}.dropgeometrycolumn(catalog_name varchar, schema_name varchar, table_name varchar, column_name varchar)
    RETURNS text STRICT RETURN {own}.postgis_drop_column({own}.postgis_table(schema_name, table_name), column_name);

CREATE FUNCTION {own}.dropgeometrycolumn(schema_name varchar, table_name varchar, column_name varchar)
    RETURNS text STRICT RETURN {own}.postgis_drop_column({own}.postgis_table(schema_name, table_name), column_name);

CREATE FUNCTION {own}.dropgeometrycolumn(table_name varchar, column_name varchar)
    RETURNS text STRICT RETURN {own}.postgis_drop_column({own}.postgis_table('', table_name), column_name);

-- The statistics have no extents, so the estimate is exact.
CREATE FUNCTION {own}.postgis_extent_of(target regclass, column_name text, parent_only boolean) RETURNS {own}.box2d
    LANGUAGE plpgsql STABLE STRICT SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    result pg_catalog.box2d;
BEGIN
    EXECUTE format('SELECT pg_catalog.st_extent(%I::pg_catalog.geometry) FROM %s %s',
        column_name, CASE WHEN parent_only THEN 'ONLY' END, target) INTO result;
    RETURN result;
END
$$;

CREATE FUNCTION {own}.st_estimatedextent(text, text, text, boolean DEFAULT false) RETURNS {own}.box2d STABLE STRICT
    RETURN {own}.postgis_extent_of({own}.postgis_table($1, $2), $3, $4);

CREATE FUNCTION {own}.st_estimatedextent(text, text) RETURNS {own}.box2d STABLE STRICT
    RETURN {own}.postgis_extent_of({own}.postgis_table('', $1), $2, false);
