-- Makes PostgreSQL report the version of CockroachDB, and reject schema changes that CockroachDB does not support.
CREATE FUNCTION version() RETURNS text LANGUAGE sql AS $$ SELECT 'CockroachDB CCL v25.2.0 (x86_64-pc-linux-gnu)' $$;

CREATE FUNCTION check_ddl() RETURNS event_trigger LANGUAGE plpgsql AS $$
BEGIN
    IF current_query() ~ 'COLLATE|fillfactor' THEN
        RAISE 'unsupported clause in %', current_query();
    END IF;
    IF current_setting('test.has_ddl', true) = 'yes' THEN
        RAISE 'a second schema change in one transaction: %', current_query();
    END IF;
    PERFORM set_config('test.has_ddl', 'yes', true);
END $$;

CREATE EVENT TRIGGER check_ddl ON ddl_command_start
    WHEN TAG IN ('CREATE TABLE', 'CREATE INDEX', 'ALTER TABLE') EXECUTE FUNCTION check_ddl();
