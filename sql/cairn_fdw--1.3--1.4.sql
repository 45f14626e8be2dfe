\echo Use "ALTER EXTENSION cairn_fdw UPDATE" to load this file. \quit

CREATE FUNCTION cairn_nextval(key text, cache integer DEFAULT 1, server text DEFAULT 'cairn')
    RETURNS bigint LANGUAGE C STRICT VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_nextval';
COMMENT ON FUNCTION cairn_nextval IS 'the next number of a sequence that is stored in the cluster';

CREATE FUNCTION cairn_setval(key text, value bigint, server text DEFAULT 'cairn')
    RETURNS bigint LANGUAGE C STRICT VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_setval';
COMMENT ON FUNCTION cairn_setval IS 'sets the last number that a sequence has returned';

CREATE FUNCTION cairn_publish(relation regclass, force boolean DEFAULT false)
    RETURNS text LANGUAGE C STRICT VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_publish';
COMMENT ON FUNCTION cairn_publish IS 'stores a table''s definition for IMPORT FOREIGN SCHEMA';

CREATE FUNCTION cairn_fdw_ddl_end() RETURNS event_trigger LANGUAGE C AS 'MODULE_PATHNAME';
CREATE EVENT TRIGGER cairn_fdw_ddl_end ON ddl_command_end
    WHEN TAG IN ('CREATE FOREIGN TABLE', 'ALTER FOREIGN TABLE', 'ALTER TABLE')
    EXECUTE FUNCTION cairn_fdw_ddl_end();
ALTER EVENT TRIGGER cairn_fdw_ddl_end ENABLE ALWAYS;
