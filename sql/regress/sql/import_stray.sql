-- IMPORT FOREIGN SCHEMA copes with what real directories hold.
CREATE FOREIGN TABLE files (key text COLLATE "C", value bytea) SERVER cairn OPTIONS (prefix 'is/');
SET client_min_messages = warning;
INSERT INTO files SELECT 'app/' || key, convert_to(value, 'UTF8') FROM (VALUES
    ('README.md', 'read me'), ('.DS_Store', 'x'), ('.git/HEAD', 'x'),
    -- Names of system columns, and names that differ only in case or after 63 bytes.
    ('boxes/1', format('{"xmin":1,"xmax":5,"xmin_2":3,"ctid":"c","Name":"A","name":"a","%s1":1,"%1$s2":2}', repeat('m', 63))),
    ('Boxes/1', '{}'), (repeat('d', 63) || '1/1', '{"a":1}'), (repeat('d', 63) || '2/1', '{"b":1}'),
    -- Other files among rows, a byte order mark, and mixed types.
    ('people/.ann.swp', 'x'), ('people/#bo#', '{"age":"?"}'), ('people/0-old/ann', '{"deeper":1}'), ('people/README.md', 'notes'),
    ('people/ann', E'\uFEFF{"age":30,"zip":184,"on":"2026-01-02"}'), ('people/ann~', '{"age":29}'), ('people/bo', '{"age":1.5,"zip":"0184","on":"soon"}'),
    ('people/empty', ''),
    ('orders/1', '{"v":1}'), ('orders/1.bak', '{"v":0}'), ('orders/2', '{"v":2}'), ('orders/README', 'notes'),
    ('mixed_keys/1', '{}'), ('mixed_keys/2026-01-02', '{}'),
    ('notes/.profile', 'x'), ('notes/a.txt', 'text'), ('notes/empty', ''),
    ('deep/1/2/3/4/5/6/7/8/9', '{}'),
    ('wide/1', (SELECT json_object_agg('m' || i, i)::text FROM generate_series(1, 1700) i))) AS f (key, value);
INSERT INTO files SELECT 'app/people/.git/' || i, 'x' FROM generate_series(1, 400) i;
INSERT INTO files VALUES ('app/pictures/a.png', '\x89504e4700'), ('app/pictures/b.txt', 'text');
RESET client_min_messages;
CREATE SCHEMA stray;
IMPORT FOREIGN SCHEMA "is/app" FROM SERVER cairn INTO stray;
\pset format unaligned
\pset tuples_only on
SELECT relname, string_agg(attname || ' ' || format_type(atttypid, NULL), ', ' ORDER BY attnum), ftoptions[2:]
    FROM pg_attribute JOIN pg_class c ON c.oid = attrelid JOIN pg_foreign_table ON ftrelid = c.oid
    WHERE relnamespace = 'stray'::regnamespace AND attnum > 0 GROUP BY relname, ftoptions ORDER BY relname;
SET client_min_messages = error;
SELECT * FROM stray.boxes;
SELECT * FROM stray.people;
SELECT count(*) FROM stray.people;
SELECT * FROM stray.orders;
SELECT * FROM stray.mixed_keys;
SELECT key FROM stray.notes;
SELECT document -> 'm1700' FROM stray.wide;
-- With tables 'each', any file may lie beside the subdirectories, and there may be many of them.
INSERT INTO files SELECT 'many/t' || i || '/1', '{}' FROM generate_series(1, 101) i;
INSERT INTO files VALUES ('many/index.json', '{}');
CREATE SCHEMA many;
RESET client_min_messages;
IMPORT FOREIGN SCHEMA "is/many" FROM SERVER cairn INTO many OPTIONS (tables 'each');
SELECT count(*) FROM pg_class WHERE relnamespace = 'many'::regnamespace;
SET client_min_messages = error;
DELETE FROM files;
DROP FOREIGN TABLE files;
DROP SCHEMA stray, many CASCADE;
