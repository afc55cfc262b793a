-- The views of the extension hypopg. The placeholder is its schema. Other names are those of pg_catalog.

CREATE VIEW {own}.hypopg_list_indexes AS
SELECT indexrelid, indexname AS index_name, nspname AS schema_name, relname AS table_name, amname AS am_name
FROM {own}.hypopg() hypothetical
    JOIN pg_class ON pg_class.oid = indrelid
    JOIN pg_namespace ON pg_namespace.oid = relnamespace
    JOIN pg_am ON pg_am.oid = amid;

CREATE VIEW {own}.hypopg_hidden_indexes AS
SELECT indexid AS indexrelid, own.relname AS index_name, nspname AS schema_name, indexed.relname AS table_name,
    amname AS am_name, false AS is_hypo
FROM {own}.hypopg_hidden_indexes() hidden (indexid)
    JOIN pg_index ON pg_index.indexrelid = indexid
    JOIN pg_class own ON own.oid = indexid
    JOIN pg_class indexed ON indexed.oid = indrelid
    JOIN pg_namespace ON pg_namespace.oid = indexed.relnamespace
    JOIN pg_am ON pg_am.oid = own.relam
UNION ALL
SELECT indexrelid, index_name::name, schema_name, table_name, am_name, true
FROM {own}.hypopg_hidden_indexes() hidden (indexid) JOIN {own}.hypopg_list_indexes ON indexrelid = indexid;

GRANT SELECT ON {own}.hypopg_list_indexes, {own}.hypopg_hidden_indexes TO PUBLIC;
