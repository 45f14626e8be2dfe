-- DELETE by key, and UPDATE of a raw value: the row count comes from the commit.
CREATE FOREIGN TABLE kv (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'de/');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), v int) SERVER cairn OPTIONS (prefix 'de/t/', format 'json');
SET client_min_messages = warning;
INSERT INTO t SELECT i, i FROM generate_series(1, 20) i;
RESET client_min_messages;
SELECT plan('DELETE FROM t WHERE id = 1');
SELECT plan('DELETE FROM t WHERE id = 1 AND v = 1');
SELECT plan('DELETE FROM t WHERE id IN (1, 2)');
SELECT plan('DELETE FROM t WHERE id = 1 RETURNING v');
DELETE FROM t WHERE id = 1;
\echo :ROW_COUNT
DELETE FROM t WHERE id = 1;
\echo :ROW_COUNT
DELETE FROM t WHERE id = NULL;
\echo :ROW_COUNT
DELETE FROM t WHERE id = 2 AND v = 1;
\echo :ROW_COUNT
PREPARE del(int) AS DELETE FROM t WHERE id = $1;
EXECUTE del(2);
\echo :ROW_COUNT
EXECUTE del(2);
\echo :ROW_COUNT
BEGIN;
DELETE FROM t WHERE id = 3;
\echo :ROW_COUNT
DELETE FROM t WHERE id = 3;
\echo :ROW_COUNT
INSERT INTO t VALUES (3, 33);
DELETE FROM t WHERE id = 3;
\echo :ROW_COUNT
SELECT count(*) FROM t;
ROLLBACK;
SELECT count(*) FROM t;
DO $$ DECLARE n int; BEGIN DELETE FROM t WHERE id = 4; GET DIAGNOSTICS n = ROW_COUNT; RAISE NOTICE '%', n;
    DELETE FROM t WHERE id = 4; GET DIAGNOSTICS n = ROW_COUNT; RAISE NOTICE '%', n; END $$;
WITH d AS (SELECT 1) DELETE FROM t WHERE id = 5;
\echo :ROW_COUNT
DELETE FROM t WHERE id = (SELECT 6);
\echo :ROW_COUNT
DELETE FROM t WHERE id = (SELECT 6);
\echo :ROW_COUNT
SELECT analyzed($$ DELETE FROM t WHERE id = 7 $$);
SELECT count(*) FROM t;
BEGIN READ ONLY;
DELETE FROM t WHERE id = 8;
COMMIT;
CREATE TABLE gone (id int);
CREATE FUNCTION note_gone() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO gone VALUES (OLD.id); RETURN OLD; END';
CREATE TRIGGER note AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION note_gone();
DELETE FROM t WHERE id = 8;
SELECT * FROM gone;
SELECT plan($$ UPDATE kv SET value = 'x' WHERE key = 'a' $$);
SELECT plan($$ UPDATE kv SET value = upper(key) WHERE key = 'a' $$);
SELECT plan($$ UPDATE kv SET value = value || 'x' WHERE key = 'a' $$);
SELECT plan($$ UPDATE kv SET key = 'b' WHERE key = 'a' $$);
SELECT plan($$ UPDATE t SET v = 1 WHERE id = 1 $$);
INSERT INTO kv VALUES ('a', '1');
UPDATE kv SET value = 'x' WHERE key = 'a';
\echo :ROW_COUNT
UPDATE kv SET value = 'x' WHERE key = 'none';
\echo :ROW_COUNT
SELECT * FROM kv WHERE key IN ('a', 'none');
UPDATE kv SET value = upper(key) || 'z' WHERE key = 'a';
PREPARE up(text, text) AS UPDATE kv SET value = $2 WHERE key = $1;
SET plan_cache_mode = force_generic_plan;
BEGIN;
SELECT * FROM kv WHERE key = 'a';
EXECUTE up('a', 'in a block');
\echo :ROW_COUNT
EXECUTE up('none', 'in a block');
\echo :ROW_COUNT
SELECT * FROM kv WHERE key = 'a';
EXECUTE up('a', 'again');
COMMIT;
SELECT * FROM kv WHERE key = 'a';
EXECUTE up('a', 'generic');
\echo :ROW_COUNT
EXECUTE up('a', NULL);
EXECUTE up(NULL, 'x');
\echo :ROW_COUNT
SELECT * FROM kv WHERE key = 'a';
RESET plan_cache_mode;
ALTER FOREIGN TABLE kv ADD CHECK (value <> 'bad');
UPDATE kv SET value = 'bad' WHERE key = 'a';
DELETE FROM kv WHERE key = 't/9';
\echo :ROW_COUNT
DELETE FROM kv;
DROP FOREIGN TABLE kv, t;
DROP TABLE gone;
DROP FUNCTION note_gone;
