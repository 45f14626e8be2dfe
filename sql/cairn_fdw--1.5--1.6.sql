\echo Use "ALTER EXTENSION cairn_fdw UPDATE" to load this file. \quit

-- Version 1.6 belongs to Cairn 0.5.0. The scripts of earlier versions are released and never
-- change, so every new or changed SQL object goes into this file.

-- Owned tables get their options before PostgreSQL creates them. ALTER INDEX can rename a table.
DROP EVENT TRIGGER cairn_fdw_alter_start;
CREATE EVENT TRIGGER cairn_fdw_alter_start ON ddl_command_start
    WHEN TAG IN ('CREATE FOREIGN TABLE', 'ALTER FOREIGN TABLE', 'ALTER TABLE', 'ALTER INDEX',
                 'ALTER SERVER')
    EXECUTE FUNCTION cairn_fdw_alter_start();
ALTER EVENT TRIGGER cairn_fdw_alter_start ENABLE ALWAYS;

CREATE FUNCTION cairn_join(server text)
    RETURNS integer LANGUAGE C STRICT VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_join';
COMMENT ON FUNCTION cairn_join IS 'shares the live rows of a server''s owned tables, and updates their definitions';

CREATE FUNCTION cairn_drop(relation regclass)
    RETURNS void LANGUAGE C STRICT VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_drop';
COMMENT ON FUNCTION cairn_drop IS 'deletes an owned table with its rows, indexes and sequences, for all databases';

CREATE FUNCTION cairn_advance(relation regclass, name text, value bigint, is_called boolean DEFAULT true)
    RETURNS bigint LANGUAGE C STRICT VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_advance';
COMMENT ON FUNCTION cairn_advance IS 'advances the sequence of an owned table''s serial column';

-- COMMENT ON INDEX must not pass over a Cairn index, even before the library is loaded.
DROP EVENT TRIGGER cairn_fdw_ddl_start;
CREATE EVENT TRIGGER cairn_fdw_ddl_start ON ddl_command_start
    WHEN TAG IN ('CREATE INDEX', 'DROP INDEX', 'ALTER INDEX', 'COMMENT')
    EXECUTE FUNCTION cairn_fdw_ddl_start();
ALTER EVENT TRIGGER cairn_fdw_ddl_start ENABLE ALWAYS;
