-- Builds the tables and indexes of one database anew. It runs after the script.
--
-- The interior pages of a B-tree keep the keys of deleted entries, and the number of pages that a search reads reveals those keys.
-- The centroids of a vector index are means of earlier values.
DO $$
DECLARE
    relation regclass;
    primary_key name;
    clustered_index name;
BEGIN
    FOR relation, primary_key, clustered_index IN
        SELECT t.oid, min(i.relname::text) FILTER (WHERE indisprimary), min(i.relname::text) FILTER (WHERE indisclustered)
        FROM pg_class t JOIN pg_index ON indrelid = t.oid JOIN pg_class i ON i.oid = indexrelid
        WHERE t.relkind = 'r' AND t.oid >= 16384
        GROUP BY t.oid
    LOOP
        IF primary_key IS NOT NULL THEN
            EXECUTE format('CLUSTER %s USING %I', relation, primary_key);
            EXECUTE format('ALTER TABLE %s %s', relation, coalesce('CLUSTER ON ' || quote_ident(clustered_index), 'SET WITHOUT CLUSTER'));
        END IF;
        -- CLUSTER leaves a table as it is if rows cannot be stored by its primary key, as with a deferrable key.
        EXECUTE format('REINDEX TABLE %s', relation);
        COMMIT;
    END LOOP;
END
$$
