\echo Use "ALTER EXTENSION cairn_fdw UPDATE" to load this file. \quit

CREATE FUNCTION cairn_history(row_type anyelement, since text DEFAULT NULL, until text DEFAULT NULL,
    prefix text DEFAULT '', OUT data anyelement, OUT valid_from timestamptz,
    OUT valid_to timestamptz, OUT changed_by text, OUT claim text, OUT transaction text,
    OUT purged boolean)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_history';
COMMENT ON FUNCTION cairn_history IS 'all versions of a table''s rows between two points';

CREATE FUNCTION cairn_diff(row_type anyelement, since text, until text DEFAULT NULL,
    prefix text DEFAULT '', OUT kind text, OUT old anyelement, OUT new anyelement)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_diff';
COMMENT ON FUNCTION cairn_diff IS 'the rows of a table that differ between two points';

CREATE FUNCTION cairn_log(relation regclass, since text DEFAULT NULL, until text DEFAULT NULL,
    prefix text DEFAULT '', author text DEFAULT NULL, OUT kind text, OUT key jsonb,
    OUT changed_at timestamptz, OUT changed_by text, OUT claim text, OUT transaction text)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_log';
COMMENT ON FUNCTION cairn_log IS 'who changed which rows of a table, oldest first';

CREATE FUNCTION cairn_undo(relation regclass, since text, prefix text DEFAULT '',
    author text DEFAULT NULL, on_conflict text DEFAULT 'error', dry_run boolean DEFAULT false,
    OUT key text, OUT action text, OUT conflict boolean, OUT changed_by text, OUT claim text,
    OUT transaction text)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_undo';
COMMENT ON FUNCTION cairn_undo IS 'undoes the changes since a point to all keys with a table''s prefix';

CREATE FUNCTION cairn_undo_transaction(id text, on_conflict text DEFAULT 'error',
    dry_run boolean DEFAULT false, server text DEFAULT 'cairn', OUT key text, OUT action text,
    OUT conflict boolean, OUT changed_by text, OUT claim text, OUT transaction text)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_undo_transaction';
COMMENT ON FUNCTION cairn_undo_transaction IS 'undoes one transaction of the cluster';

CREATE FUNCTION cairn_history_keep(prefix text, keep interval, max_bytes bigint DEFAULT NULL,
    force boolean DEFAULT false, server text DEFAULT 'cairn')
    RETURNS void LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_history_keep';
COMMENT ON FUNCTION cairn_history_keep IS 'keeps the old versions of the keys with a prefix';

CREATE FUNCTION cairn_history_stop(prefix text, server text DEFAULT 'cairn')
    RETURNS void LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_history_stop';
COMMENT ON FUNCTION cairn_history_stop IS 'removes a prefix''s history rule, and its history';

CREATE FUNCTION cairn_history_rules(server text DEFAULT 'cairn', OUT prefix text, OUT keep interval,
    OUT max_bytes bigint, OUT bytes bigint, OUT since timestamptz)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_history_rules';
COMMENT ON FUNCTION cairn_history_rules IS 'the history rules of a server''s cluster';

CREATE FUNCTION cairn_snapshot_create(name text, prefix text DEFAULT '', server text DEFAULT 'cairn')
    RETURNS void LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_snapshot_create';
COMMENT ON FUNCTION cairn_snapshot_create IS 'creates a named snapshot of the keys with a prefix';

CREATE FUNCTION cairn_snapshot_remove(name text, server text DEFAULT 'cairn')
    RETURNS void LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_snapshot_remove';
COMMENT ON FUNCTION cairn_snapshot_remove IS 'removes a named snapshot';

CREATE FUNCTION cairn_snapshots(server text DEFAULT 'cairn', OUT name text, OUT prefix text,
    OUT created_at timestamptz, OUT created_by text, OUT bytes bigint, OUT incomplete boolean)
    RETURNS SETOF record LANGUAGE C VOLATILE AS 'MODULE_PATHNAME', 'cairn_fdw_snapshots';
COMMENT ON FUNCTION cairn_snapshots IS 'the named snapshots of a server''s cluster';
