-- What is not a row of a table is not counted, changed, deleted or truncated by it.
CREATE FOREIGN TABLE files (key text COLLATE "C", value bytea) SERVER cairn OPTIONS (prefix 'nr/');
CREATE FOREIGN TABLE s (k text OPTIONS (key '1'), v int, size int OPTIONS (role 'size'), doc jsonb OPTIONS (role 'document'))
    SERVER cairn OPTIONS (prefix 'nr/', format 'json', on_invalid 'skip', exclude '.* *~');
CREATE FOREIGN TABLE texts (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'nr/', on_invalid 'skip');
CREATE FOREIGN TABLE plain (key text COLLATE "C", value bytea) SERVER cairn OPTIONS (prefix 'nr/', exclude '.* *~');
SET client_min_messages = error;
\set VERBOSITY terse
INSERT INTO files VALUES ('a', '{"v":1}'), ('b', '{"v":2}'), ('README.md', 'notes'), ('empty', ''), ('wrong', '{"v":"x"}'), ('picture', '\xff00'),
    ('a~', '{"v":0}'), ('.git/config', 'x');
SELECT count(*), sum(size) FROM s;
SELECT k FROM s ORDER BY k;
SELECT n, EXISTS (SELECT FROM s WHERE k = n) FROM unnest('{a,a~,empty,wrong,README.md}'::text[]) n;
SELECT (SELECT count(*) FROM texts) AS texts, (SELECT count(*) FROM plain) AS plain;
\set QUIET off
DELETE FROM s WHERE k = 'README.md';
DELETE FROM s WHERE k = 'empty';
DELETE FROM s WHERE k IN ('wrong', 'a~');
UPDATE s SET v = 5 WHERE k = 'wrong';
UPDATE s SET k = 'moved' WHERE k = 'README.md';
UPDATE texts SET value = 'x' WHERE key = 'picture';
DELETE FROM texts WHERE key = 'picture';
DELETE FROM plain WHERE key = 'a~';
DELETE FROM s WHERE k = 'b';
\set QUIET on
-- A write cannot make a row that the table would not show.
INSERT INTO s (k, v) VALUES ('c~', 1);
UPDATE s SET k = '.a' WHERE k = 'a';
INSERT INTO s (k, doc) VALUES ('c', '{"v": "x"}');
INSERT INTO s (k, v) VALUES ('README.md', 1) ON CONFLICT (k) DO UPDATE SET v = 1;
BEGIN;
INSERT INTO files VALUES ('own', 'no object'), ('own row', '{}');
DELETE FROM s;
SELECT string_agg(key, ' ' ORDER BY key) FROM files;
ROLLBACK;
BEGIN;
INSERT INTO files VALUES ('own', 'no object'), ('own row', '{}');
TRUNCATE s;
COMMIT;
SELECT string_agg(key, ' ' ORDER BY key) FROM files;
TRUNCATE plain;
SELECT string_agg(key, ' ' ORDER BY key) FROM files;
ALTER FOREIGN TABLE plain OPTIONS (SET exclude 'a/b');
DELETE FROM files;
DROP FOREIGN TABLE files, s, texts, plain;
