-- Revokes the access that Supabase grants to its public API, which would expose the secret codes.
-- Run it in the transaction that loads a dump. It changes only the tables created there.
DO $$
DECLARE
    new_table regclass;
    api_role name;
BEGIN
    FOR new_table, api_role IN
        SELECT pg_class.oid, rolname FROM pg_catalog.pg_class, pg_catalog.pg_roles
        WHERE relkind = 'r' AND pg_class.xmin = pg_current_xact_id()::xid
            AND rolname IN ('anon', 'authenticated') AND rolname != current_user
    LOOP
        EXECUTE format('REVOKE ALL ON %s FROM %I', new_table, api_role);
    END LOOP;
END $$;
