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

-- These four take a point as a timestamp, a date or an interval. A call with only text and untyped
-- literals still resolves to the function of 1.3. "since" has no default, or a call without any
-- point would be ambiguous.
CREATE FUNCTION cairn_history(row_type anyelement, since "any", until "any" DEFAULT NULL::text,
    prefix text DEFAULT '', OUT data anyelement, OUT valid_from timestamptz,
    OUT valid_to timestamptz, OUT changed_by text, OUT claim text, OUT transaction text,
    OUT purged boolean)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_history';
COMMENT ON FUNCTION cairn_history(anyelement, "any", "any", text)
    IS 'all versions of a table''s rows between two points';

CREATE FUNCTION cairn_diff(row_type anyelement, since "any", until "any" DEFAULT NULL::text,
    prefix text DEFAULT '', OUT kind text, OUT old anyelement, OUT new anyelement)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_diff';
COMMENT ON FUNCTION cairn_diff(anyelement, "any", "any", text)
    IS 'the rows of a table that differ between two points';

CREATE FUNCTION cairn_log(relation regclass, since "any", until "any" DEFAULT NULL::text,
    prefix text DEFAULT '', author text DEFAULT NULL, OUT kind text, OUT key jsonb,
    OUT changed_at timestamptz, OUT changed_by text, OUT claim text, OUT transaction text)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_log';
COMMENT ON FUNCTION cairn_log(regclass, "any", "any", text, text)
    IS 'who changed which rows of a table, oldest first';

CREATE FUNCTION cairn_undo(relation regclass, since "any", prefix text DEFAULT '',
    author text DEFAULT NULL, on_conflict text DEFAULT 'error', dry_run boolean DEFAULT false,
    OUT key text, OUT action text, OUT conflict boolean, OUT changed_by text, OUT claim text,
    OUT transaction text)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_undo';
COMMENT ON FUNCTION cairn_undo(regclass, "any", text, text, text, boolean)
    IS 'undoes the changes since a point to all keys with a table''s prefix';

CREATE FUNCTION cairn_undo_row(relation regclass, since "any", row_key "any",
    author text DEFAULT NULL, on_conflict text DEFAULT 'error', dry_run boolean DEFAULT false,
    OUT key text, OUT action text, OUT conflict boolean, OUT changed_by text, OUT claim text,
    OUT transaction text)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_undo_row';
COMMENT ON FUNCTION cairn_undo_row IS 'undoes the changes since a point to one row';

CREATE FUNCTION cairn_fdw_ddl_end() RETURNS event_trigger LANGUAGE C AS 'MODULE_PATHNAME';
CREATE EVENT TRIGGER cairn_fdw_ddl_end ON ddl_command_end
    WHEN TAG IN ('CREATE FOREIGN TABLE', 'ALTER FOREIGN TABLE', 'ALTER TABLE')
    EXECUTE FUNCTION cairn_fdw_ddl_end();
ALTER EVENT TRIGGER cairn_fdw_ddl_end ENABLE ALWAYS;

-- Takes CREATE INDEX and DROP INDEX in a session that has not loaded the library yet.
CREATE FUNCTION cairn_fdw_ddl_start() RETURNS event_trigger LANGUAGE C AS 'MODULE_PATHNAME';
CREATE EVENT TRIGGER cairn_fdw_ddl_start ON ddl_command_start
    WHEN TAG IN ('CREATE INDEX', 'DROP INDEX') EXECUTE FUNCTION cairn_fdw_ddl_start();
ALTER EVENT TRIGGER cairn_fdw_ddl_start ENABLE ALWAYS;

CREATE FUNCTION cairn_fdw_indexes(OUT relation regclass, OUT name text, OUT columns text[],
    OUT is_unique boolean, OUT is_valid boolean, OUT server text, OUT prefix text, OUT owner text)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME';
CREATE VIEW cairn_indexes AS SELECT * FROM cairn_fdw_indexes();
COMMENT ON VIEW cairn_indexes IS 'the indexes in the clusters, and their tables';
GRANT SELECT ON cairn_indexes TO PUBLIC;
