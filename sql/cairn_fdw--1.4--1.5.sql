\echo Use "ALTER EXTENSION cairn_fdw UPDATE" to load this file. \quit

-- Version 1.5 belongs to Cairn 0.4.0. The scripts of earlier versions are released and never change,
-- so every new or changed SQL object goes into this file.

CREATE UNLOGGED SEQUENCE cairn_lastval MINVALUE -9223372036854775808 START 0 CYCLE;
GRANT USAGE ON SEQUENCE cairn_lastval TO PUBLIC;
COMMENT ON SEQUENCE cairn_lastval IS 'lets lastval() return the result of cairn_nextval';

-- ALTER INDEX … RENAME must load the library too.
DROP EVENT TRIGGER cairn_fdw_ddl_start;
CREATE EVENT TRIGGER cairn_fdw_ddl_start ON ddl_command_start
    WHEN TAG IN ('CREATE INDEX', 'DROP INDEX', 'ALTER INDEX') EXECUTE FUNCTION cairn_fdw_ddl_start();
ALTER EVENT TRIGGER cairn_fdw_ddl_start ENABLE ALWAYS;

CREATE FUNCTION cairn_fill(relation regclass, max_rows bigint DEFAULT 0) RETURNS bigint
    LANGUAGE C VOLATILE STRICT AS 'MODULE_PATHNAME', 'cairn_fdw_fill';
COMMENT ON FUNCTION cairn_fill IS 'computes the values that rows lack in generated and volatile columns';

-- Every statement that can change a table's columns, their types or its partition bounds.
DROP EVENT TRIGGER cairn_fdw_ddl_end;
CREATE EVENT TRIGGER cairn_fdw_ddl_end ON ddl_command_end
    WHEN TAG IN ('CREATE FOREIGN TABLE', 'ALTER FOREIGN TABLE', 'ALTER TABLE', 'ALTER VIEW',
                 'ALTER MATERIALIZED VIEW', 'ALTER TYPE', 'ALTER DOMAIN', 'CREATE TABLE',
                 'CREATE SCHEMA')
    EXECUTE FUNCTION cairn_fdw_ddl_end();
ALTER EVENT TRIGGER cairn_fdw_ddl_end ENABLE ALWAYS;
CREATE EVENT TRIGGER cairn_fdw_sql_drop ON sql_drop EXECUTE FUNCTION cairn_fdw_ddl_end();
ALTER EVENT TRIGGER cairn_fdw_sql_drop ENABLE ALWAYS;

CREATE FUNCTION cairn_fdw_alter_start() RETURNS event_trigger LANGUAGE C AS 'MODULE_PATHNAME';
CREATE EVENT TRIGGER cairn_fdw_alter_start ON ddl_command_start
    WHEN TAG IN ('ALTER FOREIGN TABLE', 'ALTER TABLE') EXECUTE FUNCTION cairn_fdw_alter_start();
ALTER EVENT TRIGGER cairn_fdw_alter_start ENABLE ALWAYS;

CREATE FUNCTION cairn_refresh(relation regclass)
    RETURNS boolean LANGUAGE C STRICT VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_refresh';
COMMENT ON FUNCTION cairn_refresh IS 'alters a table until it equals its published definition';

-- Earlier releases did not record the members of dropped columns. Only this catalog knows that there
-- were such columns, so an option passes that on to dumps and published definitions.
DO $$
DECLARE
    name text;
BEGIN
    FOR name IN
        SELECT t.ftrelid::pg_catalog.regclass::pg_catalog.text
        FROM pg_catalog.pg_foreign_table t
        JOIN pg_catalog.pg_foreign_server s ON s.oid = t.ftserver
        JOIN pg_catalog.pg_foreign_data_wrapper w ON w.oid = s.srvfdw AND w.fdwname = 'cairn_fdw',
        LATERAL (SELECT pg_catalog.jsonb_object_agg(option_name, option_value) AS options
                 FROM pg_catalog.pg_options_to_table(t.ftoptions)) o
        WHERE options OPERATOR(pg_catalog.?) 'keep_fields'
          AND NOT options OPERATOR(pg_catalog.?) 'unrecorded_drops'
          AND (SELECT pg_catalog.count(*) FROM pg_catalog.pg_attribute
               WHERE attrelid = t.ftrelid AND attisdropped)
              > coalesce(pg_catalog.cardinality(
                    (options OPERATOR(pg_catalog.->>) 'dropped_fields')::pg_catalog.text[]), 0)
    LOOP
        EXECUTE pg_catalog.format('ALTER FOREIGN TABLE %s OPTIONS (ADD unrecorded_drops %L)', name, 'true');
    END LOOP;
END $$;
