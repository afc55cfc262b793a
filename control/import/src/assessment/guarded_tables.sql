-- PostgreSQL simplifies the expressions of a table's indexes, statistics and partition key whenever it plans a query on that table.
-- This calls immutable functions as the querying role. These are the tables in whose tree of partitions it could reach untrusted code.
SELECT name FROM {tables} WHERE coalesce(pg_partition_root(oid), oid) IN (
    SELECT coalesce(pg_partition_root(relation), relation)
    FROM (SELECT 'pg_class'::regclass, indexrelid, indrelid FROM pg_index
        UNION ALL SELECT 'pg_statistic_ext'::regclass, oid, stxrelid FROM pg_statistic_ext
        UNION ALL SELECT 'pg_class'::regclass, partrelid, partrelid FROM pg_partitioned_table) parts (class, object, relation)
    JOIN pg_depend ON (classid, objid, objsubid) = (class, object, 0)
    WHERE (refclassid, refobjid) IN (
        SELECT p.tableoid, p.oid FROM pg_proc p WHERE proowner IN (TABLE untrusted)
        UNION ALL SELECT o.tableoid, o.oid FROM pg_operator o JOIN pg_proc p ON p.oid = oprcode WHERE proowner IN (TABLE untrusted)
        UNION ALL SELECT t.tableoid, t.oid FROM pg_type t LEFT JOIN pg_type element ON element.oid = t.typelem
            WHERE t.typowner IN (TABLE untrusted) AND coalesce(element.typtype, t.typtype) <> 'e'))
