-- Drops the subscriptions of one database, whose connection strings may have passwords. Their slots belong to the parent, and stay.
DO $$
DECLARE
    subscription name;
BEGIN
    FOR subscription IN
        SELECT subname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database()
    LOOP
        EXECUTE format('DROP SUBSCRIPTION %I', subscription);
    END LOOP;
END
$$;
