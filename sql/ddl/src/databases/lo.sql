-- The stored objects of lo. The placeholder is the schema of the extension. Other names are those of pg_catalog.

CREATE DOMAIN {own}.lo AS oid;

CREATE FUNCTION {own}.lo_oid({own}.lo) RETURNS oid IMMUTABLE STRICT PARALLEL SAFE RETURN $1::oid;

-- Deletes the large object that a row has ceased to refer to. The argument names the column.
CREATE FUNCTION {own}.lo_manage() RETURNS trigger LANGUAGE plpgsql SET search_path = pg_catalog, pg_temp AS $$
DECLARE
    was oid;
    now oid;
BEGIN
    IF TG_LEVEL <> 'ROW' THEN
        RAISE internal_error USING MESSAGE = TG_NAME || ': must be fired for row';
    ELSIF TG_NARGS = 0 THEN
        RAISE internal_error USING MESSAGE = TG_NAME || ': no column name provided in the trigger definition';
    END IF;
    IF TG_OP <> 'INSERT' THEN
        EXECUTE format('SELECT ($1).%I', TG_ARGV[0]) INTO was USING OLD;
    END IF;
    IF TG_OP <> 'DELETE' THEN
        EXECUTE format('SELECT ($1).%I', TG_ARGV[0]) INTO now USING NEW;
    END IF;
    IF was IS DISTINCT FROM now THEN
        PERFORM lo_unlink(was);
    END IF;
    IF TG_OP = 'DELETE' THEN
        RETURN OLD;
    END IF;
    RETURN NEW;
END
$$;
