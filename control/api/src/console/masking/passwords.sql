-- Removes the inherited passwords. Their hashes would help to guess the passwords of the parent.
DO $$
DECLARE
    role_name name;
BEGIN
    FOR role_name IN SELECT rolname FROM pg_authid WHERE rolpassword IS NOT NULL LOOP
        EXECUTE format('ALTER ROLE %I PASSWORD NULL', role_name);
    END LOOP;
END
$$;
