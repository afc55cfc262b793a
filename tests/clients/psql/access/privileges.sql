\set VERBOSITY terse
CREATE ROLE ann; CREATE ROLE ben; CREATE ROLE carl NOINHERIT;
CREATE TABLE given (a int, b int);
GRANT SELECT ON given TO ann WITH GRANT OPTION;
GRANT UPDATE (b), SELECT (a, b) ON given TO ben;
SET ROLE ann;
GRANT SELECT, INSERT ON given TO ben;
GRANT INSERT ON given TO ben;
RESET ROLE;
\dp given
REVOKE SELECT ON given FROM ann;
REVOKE GRANT OPTION FOR SELECT ON given FROM ann CASCADE;
\dp given
REVOKE ALL ON given FROM ben;
\dp given
GRANT SELECT ON given TO PUBLIC WITH GRANT OPTION;
GRANT USAGE ON given TO ben;
GRANT CREATE ON given TO ben;
GRANT DELETE (a) ON given TO ben;
REVOKE ALL ON given FROM postgres;
\dp given
SELECT has_table_privilege('ann', 'given', 'select'), has_table_privilege('ben', 'given', 'select, insert'),
  has_column_privilege('ann', 'given', 'a', 'select'), has_any_column_privilege('ben', 'given', 'update');
-- Membership
GRANT ann TO carl; GRANT ann TO ben WITH ADMIN OPTION;
SELECT has_table_privilege('carl', 'given', 'select'), has_table_privilege('ben', 'given', 'select'),
  pg_has_role('carl', 'ann', 'usage'), pg_has_role('carl', 'ann', 'member'), pg_has_role('ben', 'ann', 'member with admin option');
GRANT ben TO ann;
-- What new objects begin with
CREATE SCHEMA defaults;
ALTER DEFAULT PRIVILEGES IN SCHEMA defaults GRANT SELECT ON TABLES TO ann;
ALTER DEFAULT PRIVILEGES GRANT USAGE ON SEQUENCES TO ben;
\ddp
CREATE TABLE defaults.new (a serial);
\dp defaults.*
-- Schemas and databases
GRANT USAGE ON SCHEMA defaults TO ann;
SET ROLE ben;
SELECT * FROM defaults.new;
CREATE SEQUENCE public.mine;
SET search_path = defaults, public;
SELECT current_schemas(false);
RESET search_path; RESET ROLE;
\dn+ defaults
-- The end of a role
DROP ROLE ann;
REASSIGN OWNED BY ann TO postgres;
DROP OWNED BY ann, ben, carl;
DROP ROLE ann, ben, carl;
\dp given
DROP SCHEMA defaults CASCADE; DROP TABLE given;
