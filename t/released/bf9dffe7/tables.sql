-- Tables and statements that are new in this release. The variable endpoints names a cluster.
\set VERBOSITY sqlstate
SET client_min_messages = error;
CREATE SERVER shop FOREIGN DATA WRAPPER cairn_fdw
    OPTIONS (endpoints :'endpoints', owns 'shop/', timeout '60s', commit_timeout '60s');

-- Returns whether the plan of a query names an index.
CREATE FUNCTION uses(index text, query text) RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    plan json;
BEGIN
    EXECUTE 'EXPLAIN (FORMAT JSON) ' || query INTO plan;
    RETURN strpos(plan::text, index) > 0;
END $$;

-- The recorded data has the owned table tags, with a key index on text.
SELECT cairn_join('shop');
\set last 'SELECT * FROM tags ORDER BY name DESC LIMIT 3'
:last;
SELECT uses('tags_cairn_key', :'last');

-- Serial numbers come in blocks. An index serves a deep OFFSET, a long list and a minimum.
CREATE FOREIGN TABLE tasks (id bigserial OPTIONS (key '1'), status int) SERVER shop;
CREATE INDEX tasks_status ON tasks (status, id);
INSERT INTO tasks (status) SELECT 3 + i % 50 FROM generate_series(1, 1000) i;
SELECT count(DISTINCT id), max(id) - min(id) FROM tasks;
SELECT status FROM tasks ORDER BY status, id OFFSET 899 LIMIT 2;
SELECT count(*) FROM tasks WHERE status = ANY (ARRAY(SELECT generate_series(40, 400)));
SELECT min(status) FROM tasks;
SELECT cairn_drop('tasks');

-- A pattern chooses the files of a JSON table at any depth, and a column finds its member in
-- another case.
INSERT INTO kv (key, value) VALUES
    ('apps/a/app.json', E'{\n  "name": "a",\n  "maxUsers": 5,\n  "limits": {"z": 1e2, "a": 1}\n}\n'),
    ('apps/50% off/b/app.json', '{"name": "b", "maxUsers": 7, "limits": {}}'),
    ('apps/README', 'no row');
CREATE FOREIGN TABLE apps (path text OPTIONS (key '1') COLLATE "C", name text, maxUsers int, limits jsonb)
    SERVER cairn OPTIONS (prefix 'apps/', format 'json', pattern 'app.json', on_invalid 'error');
SELECT path, name, maxUsers FROM apps ORDER BY path;
INSERT INTO apps (path, name) VALUES ('c/other.json', 'c');

-- An UPDATE writes only the difference, and never replaces a file to set a member.
UPDATE apps SET maxUsers = 6, limits = jsonb_set(limits, '{a}', '2') WHERE path = 'a/app.json';
SELECT value FROM kv WHERE key = 'apps/a/app.json';
INSERT INTO kv (key, value) VALUES ('apps/c/app.json', '{"name": "c",}');
UPDATE apps SET name = 'd', maxUsers = 1, limits = '{}' WHERE path = 'c/app.json';
SELECT value FROM kv WHERE key = 'apps/c/app.json';

-- The notation of a file table applies to money too.
INSERT INTO kv (key, value) VALUES ('apps/bills.csv', E'item;total\nrefund;-9,13\n');
CREATE FOREIGN TABLE bills (item text, total money) SERVER cairn OPTIONS (prefix 'apps/',
    pattern 'bills.csv', format 'csv', header 'true', delimiter ';', decimal_separator ',', on_invalid 'error');
SELECT item, total::numeric FROM bills;
DELETE FROM kv WHERE key LIKE 'apps/%';
