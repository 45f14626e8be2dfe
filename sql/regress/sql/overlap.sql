-- Defaults, generated columns and constraints apply to the row as it is stored, when one column contains another.
CREATE FOREIGN TABLE files (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'ov/');
CREATE FOREIGN TABLE d (id int OPTIONS (key '1'), age int NOT NULL CHECK (age >= 0), name text DEFAULT 'anon',
    twice int GENERATED ALWAYS AS (age * 2) STORED, doc jsonb OPTIONS (role 'document') NOT NULL CHECK (doc ->> 'name' <> 'root'))
    SERVER cairn OPTIONS (prefix 'ov/d/', format 'json');
\set VERBOSITY terse
INSERT INTO d (id, doc) VALUES (1, '{"age": -5}');
INSERT INTO d (id, doc) VALUES (1, '{}');
INSERT INTO d (id, doc) VALUES (1, '{"age": "old"}');
INSERT INTO d (id, age, name) VALUES (1, 1, 'root');
INSERT INTO d (id, doc) VALUES (1, '{"age": 1, "name": "Ann", "twice": 99}'), (2, '{"age": 2}'), (3, '{"age": 3, "name": null}') RETURNING *;
INSERT INTO d (id, name, doc) VALUES (4, 'anon', '{"age": 4, "name": "Di"}') RETURNING *;
INSERT INTO d (id, age) VALUES (5, 5) RETURNING *;
COPY d (id, doc) FROM stdin;
6	{"age": 6, "name": "Flo"}
\.
COPY d (id, doc) FROM stdin;
7	{"age": -7}
\.
UPDATE d SET doc = '{"age": -1}' WHERE id = 1;
UPDATE d SET doc = doc - 'age' WHERE id = 1;
UPDATE d SET name = 'root' WHERE id = 1;
UPDATE d SET doc = doc || '{"age": 10}' WHERE id = 1 RETURNING *;
-- EXCLUDED shows the document's members, and its document has no defaults of other columns.
INSERT INTO d (id, doc) VALUES (1, '{"age": -1}') ON CONFLICT DO NOTHING;
INSERT INTO d (id, doc) VALUES (1, '{"age": 11}'), (8, '{"age": 8}') ON CONFLICT (id) DO UPDATE SET doc = d.doc || excluded.doc RETURNING *;
INSERT INTO d (id, doc) VALUES (2, '{"age": 12}'), (9, '{"age": 9}') ON CONFLICT (id) DO UPDATE SET age = excluded.age;
INSERT INTO d (id, age) VALUES (2, 1) ON CONFLICT (id) DO UPDATE SET doc = '{"age": -1}';
SELECT * FROM d ORDER BY id;
-- A view's check option and AFTER triggers see the stored row. What a BEFORE trigger sets is no default.
CREATE VIEW young AS SELECT * FROM d WHERE age < 18 WITH CHECK OPTION;
UPDATE young SET doc = '{"age": 50}' WHERE id = 3;
CREATE FUNCTION watch() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
    IF TG_WHEN = 'AFTER' THEN RAISE NOTICE '%', NEW; ELSIF NEW.id = 21 THEN NEW.name := 'trigger'; END IF;
    RETURN NEW;
END $$;
CREATE TRIGGER b BEFORE INSERT ON d FOR EACH ROW EXECUTE FUNCTION watch();
CREATE TRIGGER a AFTER INSERT OR UPDATE ON d FOR EACH ROW EXECUTE FUNCTION watch();
INSERT INTO d (id, doc) VALUES (20, '{"age": 1, "name": "Ann"}'), (21, '{"age": 1, "name": "Ann"}');
UPDATE d SET doc = '{"age": 2}' WHERE id = 20;
-- The same for nested members, in any order of the columns.
CREATE FOREIGN TABLE a (id int OPTIONS (key '1'), street text OPTIONS (field 'addr.at.street'), at jsonb OPTIONS (field 'addr.at'),
    city text OPTIONS (field 'addr.city') DEFAULT 'Rome' CHECK (city <> ''), addr jsonb, n int) SERVER cairn OPTIONS (prefix 'ov/a/', format 'json');
INSERT INTO a (id, addr) VALUES (1, '{"city": "Oslo"}'), (2, '{"zip": 1}') RETURNING *;
INSERT INTO a (id, street, at) VALUES (3, 'Main', '{"no": 5}') RETURNING *;
UPDATE a SET addr = '{"city": ""}' WHERE id = 1;
UPDATE a SET addr = '{"city": "Bern"}' WHERE id = 1 RETURNING city;
UPDATE a SET city = 'Kyiv' WHERE id = 1 RETURNING addr;
INSERT INTO files VALUES ('a/4', '{"addr":{"city":"","city":"Oslo"}}');
UPDATE a SET city = NULL WHERE id = 4 RETURNING addr;
-- A partition's bounds hold for what the document or a trigger sets.
CREATE TABLE parts (id int, kind text, doc jsonb) PARTITION BY LIST (kind);
CREATE TABLE part_x PARTITION OF parts FOR VALUES IN ('x');
CREATE FOREIGN TABLE part_rest PARTITION OF parts DEFAULT SERVER cairn OPTIONS (prefix 'ov/p/', format 'json');
ALTER FOREIGN TABLE part_rest ALTER id OPTIONS (ADD key '1'), ALTER doc OPTIONS (ADD role 'document');
INSERT INTO parts (id, doc) VALUES (1, '{"kind": "x"}');
INSERT INTO parts (id, doc) VALUES (1, '{"kind": "y"}') RETURNING *;
ALTER FOREIGN TABLE part_rest ALTER doc OPTIONS (DROP role);
CREATE FUNCTION to_x() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.kind := 'x'; RETURN NEW; END $$;
CREATE TRIGGER b BEFORE INSERT ON part_rest FOR EACH ROW EXECUTE FUNCTION to_x();
INSERT INTO parts (id, kind) VALUES (2, 'y');
-- A CHECK on the size sees the new value's size.
CREATE FOREIGN TABLE small (key text, value text, size int CHECK (size < 4)) SERVER cairn OPTIONS (prefix 'ov/s/');
INSERT INTO small VALUES ('a', 'long');
INSERT INTO small VALUES ('a', 'abc');
UPDATE small SET value = 'long' WHERE key = 'a';
-- Rows that are older than a NOT NULL column show its default.
CREATE FOREIGN TABLE t (id int OPTIONS (key '1'), v int) SERVER cairn OPTIONS (prefix 'ov/t/', format 'json');
INSERT INTO t VALUES (1, 10), (2, 20);
ALTER TABLE t ADD COLUMN s int NOT NULL DEFAULT 7, ADD COLUMN tags text[] NOT NULL DEFAULT '{}';
UPDATE t SET v = 1 WHERE id = 1;
UPDATE t SET s = s + 1 WHERE id = 2;
UPDATE t SET s = NULL WHERE id = 1;
SELECT * FROM t WHERE s >= 7 ORDER BY id;
ALTER TABLE t ADD COLUMN doc jsonb OPTIONS (role 'document');
UPDATE t SET doc = doc || '{"v": 2}' WHERE id = 1 RETURNING *;
INSERT INTO t (id, s, doc) VALUES (3, NULL, '{}');
UPDATE t SET s = NULL, doc = '{}' WHERE id = 1;
DELETE FROM files;
DROP VIEW young;
DROP TABLE parts;
DROP FOREIGN TABLE files, d, a, small, t;
DROP FUNCTION watch, to_x;
