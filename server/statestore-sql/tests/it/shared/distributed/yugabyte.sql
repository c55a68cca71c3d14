-- Makes PostgreSQL report the version of YugabyteDB, and reject keys that YugabyteDB would hash.
CREATE FUNCTION version() RETURNS text LANGUAGE sql AS $$ SELECT 'PostgreSQL 15.12-YB-2025.1.0.0-b0 on x86_64-pc-linux-gnu' $$;

-- PostgreSQL accepts an unknown setting only if its name has a dot.
CREATE FUNCTION set_config(text, text, boolean) RETURNS text LANGUAGE sql AS $$
    SELECT pg_catalog.set_config(replace($1, 'yb_', 'yb.'), $2, $3)
$$;

CREATE FUNCTION check_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_query() ~ 'IF NOT EXISTS' AND current_query() !~ 'seaql_migrations|schema_lock'
        AND current_setting('yb.use_hash_splitting_by_default', true) IS DISTINCT FROM 'off' THEN
        RAISE 'a hashed key in %', current_query();
    END IF;
    -- The store must not rely on updates that change no value.
    IF current_query() ~ 'CREATE TABLE IF NOT EXISTS "shard_fence"' THEN
        CREATE OR REPLACE TRIGGER skip BEFORE UPDATE ON shard_fence
            FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
    END IF;
END $$;

CREATE EVENT TRIGGER check_ddl ON ddl_command_end
    WHEN TAG IN ('CREATE TABLE', 'CREATE INDEX') EXECUTE FUNCTION check_ddl();
