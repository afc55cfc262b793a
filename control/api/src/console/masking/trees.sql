-- Writes the tables and indexes of one database anew, from the values that are visible. It runs after the script.
--
-- Stored rows keep the values of dropped columns, and the size of the log that an UPDATE writes reveals those values.
-- The interior pages of a B-tree keep the keys of deleted entries, and the number of pages that a search reads reveals those keys.
-- The centroids of a vector index are means of earlier values.
DO $$
DECLARE
    relation regclass;
BEGIN
    FOR relation IN SELECT oid FROM pg_class WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND oid >= 16384 LOOP
        EXECUTE format('CLUSTER (REENCODE) %s', relation);
        COMMIT;
    END LOOP;
END
$$
