-- An UPDATE of a JSON object changes the members that it sets and no other byte.
CREATE FOREIGN TABLE files (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'd/');
CREATE FOREIGN TABLE rw (id int OPTIONS (key '1') NOT NULL, tags text, addr text, at timestamptz(0), price numeric(10,2), seen int, j jsonb, "ü" text)
    SERVER cairn OPTIONS (prefix 'd/rw/', format 'json');
CREATE FUNCTION edit(document text, change text) RETURNS text LANGUAGE plpgsql AS $$
BEGIN
    DELETE FROM files WHERE key = 'rw/1';
    INSERT INTO files VALUES ('rw/1', document);
    EXECUTE 'UPDATE rw SET ' || change || ' WHERE id = 1';
    RETURN (SELECT value FROM files WHERE key = 'rw/1');
END $$;
\pset format unaligned
\pset tuples_only on
SELECT edit('{"tags":["a","b"],"addr":{"city":"Rome"},"at":"2026-01-01T10:00:00.123Z","price":1.999}', 'seen = 1');
SELECT edit(E'{\n  "price" : 1.999e0,\n  "seen" : 1,\n  "nothing": null\n}\n', 'seen = seen + 1');
SELECT edit(E'{\n  "price" : 1.999e0,\n  "seen" : 1,\n  "nothing": null\n}\n', 'seen = NULL');
SELECT edit('{ "seen":1, "x":2 }', 'seen = NULL');
SELECT edit('{ "seen":1 }', 'seen = NULL');
SELECT edit('{ "seen":1 }', 'seen = NULL, tags = $$t$$');
SELECT edit('{ "seen":1, "price":2, "x":3 }', 'seen = NULL, price = NULL');
SELECT edit('{ "seen":1, "price":2, "x":3 }', 'price = NULL, j = $$[1]$$');
SELECT edit('{}', 'seen = 1, price = 2');
SELECT edit(' { } ', 'seen = 1');
SELECT edit('{"a\"b{\\":"}","\u0073een":1,"\\":"\""}', 'seen = 2');
SELECT edit('{"seen":1,"seen":{"seen":5},"seen":3}', 'seen = 4');
SELECT edit('{"seen":1,"a":{"seen":5},"seen":3}', 'seen = NULL');
SELECT edit('{"ü":"ä","\u00fc":"\u00e4"}', '"ü" = "ü" || "ü"');
SELECT edit(E'\uFEFF{"seen":1,"tags":[1]}\r\n', 'seen = seen + 1') = E'\uFEFF{"seen":2,"tags":[1]}\r\n' AS "a byte order mark stays";
SELECT edit('{"big":1e999999,"zero":"\u0000","half":"\ud800"}', 'seen = 1');
SELECT edit('{"seen":1}', 'id = 1');
\pset format aligned
\pset tuples_only off
-- Columns that a trigger or an expression changes are written, too.
CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.addr := 'by trigger'; RETURN NEW; END $$;
CREATE TRIGGER stamp BEFORE UPDATE ON rw FOR EACH ROW EXECUTE FUNCTION stamp();
SELECT edit('{"addr":"old","tags":[1],"price":1.999}', 'seen = 1');
DROP TRIGGER stamp ON rw;
DROP FUNCTION stamp;
CREATE FOREIGN TABLE gen (id int OPTIONS (key '1') NOT NULL, seen int, twice int GENERATED ALWAYS AS (seen * 2) STORED, tags text)
    SERVER cairn OPTIONS (prefix 'd/rw/', format 'json');
SELECT edit('{"seen":1,"tags":[1,2]}', 'price = 5');
UPDATE gen SET seen = 21 WHERE id = 1 RETURNING *;
SELECT value FROM files WHERE key = 'rw/1';
-- Null and absent: json and jsonb have a null of their own.
DELETE FROM files;
CREATE FOREIGN TABLE jn (id int OPTIONS (key '1') NOT NULL, j jsonb, k json, t text) SERVER cairn OPTIONS (prefix 'd/jn/', format 'json');
INSERT INTO jn VALUES (1, 'null', 'null', NULL), (2, NULL, NULL, 'null');
INSERT INTO files VALUES ('jn/3', '{"t":null}');
SELECT id, j, j IS NULL AS no_j, k IS NULL AS no_k, t IS NULL AS no_t FROM jn ORDER BY id;
SELECT * FROM files ORDER BY key;
UPDATE jn SET j = NULL WHERE id = 1;
UPDATE jn SET j = 'null' WHERE id = 2;
SELECT * FROM files ORDER BY key;
DELETE FROM jn WHERE j IS NULL;
ALTER FOREIGN TABLE jn ALTER COLUMN j SET NOT NULL;
INSERT INTO jn VALUES (4, 'null');
INSERT INTO jn VALUES (5, NULL);
-- A member that does not fit its column raises an error that names the key and column.
CREATE FOREIGN TABLE num (id int OPTIONS (key '1') NOT NULL, s smallint, i int, b bigint, n numeric, t text, d date) SERVER cairn
    OPTIONS (prefix 'd/num/', format 'json');
INSERT INTO files VALUES ('num/1', '{"s":5.0,"i":1e3,"b":-9223372036854775808,"n":1.50,"t":1e2}'), ('num/2', '{"i":1.5,"b":2}'), ('num/3', '{"s":70000}'),
    ('num/4', '{"d":"soon"}'), ('num/5', '{"i":{"a":1}}');
SELECT * FROM num WHERE id = 1;
SELECT * FROM num WHERE id = 2;
SELECT id, b FROM num WHERE id = 2;
SELECT * FROM num WHERE id = 3;
SELECT * FROM num WHERE id = 4;
SELECT * FROM num WHERE id = 5;
UPDATE num SET b = 3 WHERE id = 2;
UPDATE num SET i = 1 WHERE id = 2;
SELECT * FROM num WHERE id = 2;
DELETE FROM num WHERE id = 3;
SELECT count(*) FROM num;
DELETE FROM files;
DROP FOREIGN TABLE files, rw, gen, jn, num;
DROP FUNCTION edit;
