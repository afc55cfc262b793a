-- The roles that own something in this database, have a privilege in it or on it, or are named by one of its policies.
WITH objects (owner, acl) AS (
    SELECT datdba, datacl FROM pg_database WHERE datname = current_database()
    UNION ALL SELECT nspowner, nspacl FROM pg_namespace
    UNION ALL SELECT relowner, relacl FROM pg_class
    UNION ALL SELECT NULL, attacl FROM pg_attribute WHERE attacl IS NOT NULL
    UNION ALL SELECT proowner, proacl FROM pg_proc
    UNION ALL SELECT typowner, typacl FROM pg_type
    UNION ALL SELECT defaclrole, defaclacl FROM pg_default_acl)
SELECT rolname FROM pg_roles WHERE oid IN (
    SELECT owner FROM objects UNION SELECT grantee FROM objects, aclexplode(acl) UNION SELECT unnest(polroles) FROM pg_policy)
