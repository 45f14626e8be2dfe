-- IMPORT FOREIGN SCHEMA derives tables from the keys below a directory.
CREATE FOREIGN TABLE files (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'im/');
SET client_min_messages = warning;
INSERT INTO files SELECT 'shop/orders/' || i, format('{"total":%s.5,"items":[%s],"paid":%s,"at":"2026-01-0%s","n":%s,"ref":"a%s","id":1}', i, i, (i % 2 = 0)::text, i, i, i)
    FROM generate_series(1, 9) i;
INSERT INTO files SELECT 'shop/stock/' || w || '/2026-01-0' || d, '{"count":null,"left":' || CASE WHEN d = 1 THEN '1.5' ELSE '2' END || ',"mixed":' || CASE WHEN d = 1 THEN '"x"' ELSE '1' END || '}'
    FROM unnest('{north,south}'::text[]) w, generate_series(1, 3) d;
INSERT INTO files VALUES ('shop/notes/a.txt', 'hello'), ('shop/notes/b', 'x'), ('shop/Odd "name"/1', '{"Sp ace":1}');
INSERT INTO files SELECT 'log/' || i || '/' || i, '{}' FROM generate_series(1, 3) i;
RESET client_min_messages;
CREATE SCHEMA im;
IMPORT FOREIGN SCHEMA "im/shop" FROM SERVER cairn INTO im;
IMPORT FOREIGN SCHEMA "im/log/" FROM SERVER cairn INTO im;
SELECT c.relname, a.attname, format_type(atttypid, atttypmod) AS type, attnotnull, attfdwoptions, ftoptions FROM pg_attribute a JOIN pg_class c ON c.oid = attrelid
    JOIN pg_foreign_table ON ftrelid = c.oid WHERE relnamespace = 'im'::regnamespace AND attnum > 0 ORDER BY relname, attnum;
SELECT * FROM im.orders WHERE id_2 = 3;
SELECT * FROM im.stock ORDER BY 1, 2 LIMIT 2;
SELECT * FROM im."Odd ""name""";
SELECT key, value FROM im.notes;
-- Import only some tables, or one table for all keys.
CREATE SCHEMA im2;
IMPORT FOREIGN SCHEMA "im/shop" LIMIT TO (notes) FROM SERVER cairn INTO im2;
IMPORT FOREIGN SCHEMA "im/shop/stock" FROM SERVER cairn INTO im2 OPTIONS (tables 'one');
SELECT relname FROM pg_class WHERE relnamespace = 'im2'::regnamespace ORDER BY 1;
IMPORT FOREIGN SCHEMA "im/none" FROM SERVER cairn INTO im2;
IMPORT FOREIGN SCHEMA "im/shop" FROM SERVER cairn INTO im2 OPTIONS (tables 'two');
IMPORT FOREIGN SCHEMA "im/shop" FROM SERVER cairn INTO im2 OPTIONS (table 'one');
DELETE FROM files;
DROP FOREIGN TABLE files;
SET client_min_messages = warning;
DROP SCHEMA im, im2 CASCADE;
