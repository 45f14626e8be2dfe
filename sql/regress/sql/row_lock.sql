-- SELECT … FOR UPDATE: one session. sql/isolation tests concurrency.
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int, note text) SERVER cairn OPTIONS (prefix 'lock/', format 'json');
CREATE TABLE local (id int PRIMARY KEY, name text);
INSERT INTO t SELECT g, g * 10, 'n' || g FROM generate_series(1, 5) g;
INSERT INTO local VALUES (1, 'one'), (2, 'two');
BEGIN;
SELECT * FROM t WHERE id = 1 FOR UPDATE;
SELECT v FROM t WHERE id IN (2, 3) ORDER BY id FOR NO KEY UPDATE NOWAIT;
SELECT id FROM t ORDER BY v DESC LIMIT 1 FOR SHARE;
SELECT t.id, name, note FROM t JOIN local USING (id) ORDER BY id FOR UPDATE;
SELECT t.id, name, note FROM t JOIN local USING (id) ORDER BY id FOR UPDATE OF local;
UPDATE t SET v = v + 1 WHERE id = 1;
SELECT id, v FROM t WHERE id = 1 FOR UPDATE;
INSERT INTO t VALUES (6, 60);
SELECT id, v FROM t WHERE id > 4 ORDER BY id FOR KEY SHARE;
COMMIT;
SELECT id, v FROM t ORDER BY id;
SELECT id FROM t WHERE id = 1 FOR UPDATE;
DO $$
DECLARE
    r record;
BEGIN
    FOR r IN SELECT id, v FROM t FOR UPDATE LOOP
        UPDATE t SET v = r.v + 1 WHERE id = r.id;
    END LOOP;
END $$;
SELECT sum(v) FROM t;
EXPLAIN (COSTS OFF) SELECT v FROM t WHERE id = 1 FOR UPDATE;
SELECT id FROM t WHERE id = 1 FOR UPDATE SKIP LOCKED;
-- Rows are locked and looked up in batches, unless a function could notice.
CREATE FUNCTION total() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT sum(v) FROM t WHERE id > 6); END';
INSERT INTO t SELECT g, coalesce(total(), 0) + 1 FROM generate_series(7, 9) g ON CONFLICT DO NOTHING;
SELECT id, v FROM t WHERE id > 6 ORDER BY id;
UPDATE t SET v = total() WHERE id > 6;
SELECT id, v FROM t WHERE id > 6 ORDER BY id;
DROP FUNCTION total;
-- A write without a read checks its value only if the row exists.
CREATE FOREIGN TABLE lock_raw (key text, value text) SERVER cairn OPTIONS (prefix 'lock/');
UPDATE lock_raw SET value = NULL WHERE key = 'absent';
UPDATE lock_raw SET value = NULL WHERE key = '1';
DROP FOREIGN TABLE lock_raw;
-- Errors.
BEGIN;
SELECT id FROM t WHERE id = 1 FOR UPDATE;
PREPARE TRANSACTION 'x';
ROLLBACK;
DELETE FROM t;
DROP FOREIGN TABLE t;
DROP TABLE local;
