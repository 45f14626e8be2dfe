-- Functions that describe the session's connections and the cluster.
SELECT cairn_disconnect() >= 0;
SELECT * FROM cairn_connections;
CREATE FOREIGN TABLE kv (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'fn/');
INSERT INTO kv VALUES ('a', 'x');
SELECT server, user_name = current_user AS is_mine, is_used, round_trips > 0 AS has_asked, keys_written, bytes_sent > 0 AS has_sent, retries >= 0 AS has_retries FROM cairn_connections;
BEGIN;
DELETE FROM kv;
SELECT is_used FROM cairn_connections;
SELECT cairn_disconnect('cairn');
COMMIT;
SELECT cairn_disconnect('other'), cairn_disconnect('cairn');
SELECT count(*) FROM kv;
SELECT node, state, primaries > 0 AS has_primaries, keys >= 0 AS has_keys, uptime > '0' AS is_up, version <> '' AS has_version FROM cairn_nodes();
SELECT jsonb_typeof(cairn_status('cairn') -> 'partitions');
SELECT cairn_status('nowhere');
CREATE ROLE nobody_special;
SET ROLE nobody_special;
SELECT cairn_status();
RESET ROLE;
DROP ROLE nobody_special;
-- An extension of the previous release works, and can be updated.
CREATE EXTENSION postgres_fdw;
CREATE SERVER other FOREIGN DATA WRAPPER postgres_fdw;
SELECT cairn_status('other');
DROP EXTENSION postgres_fdw CASCADE;
DROP FOREIGN TABLE kv;
CREATE DATABASE older;
\c older
CREATE EXTENSION cairn_fdw VERSION '1.8';
\getenv endpoints CAIRN_ENDPOINTS
CREATE SERVER cairn FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints :'endpoints');
CREATE FOREIGN TABLE kv (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'fn/');
SELECT count(*) FROM kv;
ALTER EXTENSION cairn_fdw UPDATE;
SELECT server FROM cairn_connections;
\c regress
DROP DATABASE older;
