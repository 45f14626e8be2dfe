-- File tables, on every version of PostgreSQL and of the nodes. t/650_file_tables.t has the details.
CREATE FOREIGN TABLE files (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'flat/');
SET client_min_messages = warning;
INSERT INTO files VALUES ('a.csv', E'id,name\n1,"A\nnn"\nx,Bo\n\\.,Cy\n4'), ('b.csv', E'Name;ID\r\nDi;5\r\n'),
    ('c.jsonl', E'{"id":6,"tags":["a"]}\n{"id":');
CREATE FOREIGN TABLE people (path text OPTIONS (role 'path'), line int OPTIONS (role 'line'), id int, name text)
    SERVER cairn OPTIONS (prefix 'flat/', pattern '*.csv', format 'csv', header 'true');
CREATE FOREIGN TABLE events (id int, tags text[]) SERVER cairn OPTIONS (prefix 'flat/', pattern '*.jsonl', format 'jsonl');
CREATE FOREIGN TABLE texts (path text, line int, value text) SERVER cairn OPTIONS (prefix 'flat/', format 'lines');
\pset format unaligned
TABLE people;
SELECT * FROM people WHERE path = 'b.csv' FOR UPDATE;
EXPLAIN (COSTS OFF) SELECT id FROM people WHERE path LIKE 'b%' AND id > 1;
ALTER FOREIGN TABLE people OPTIONS (ADD on_invalid 'null');
TABLE people;
TABLE events;
ANALYZE texts;
SELECT path, count(*), max(line) FROM texts GROUP BY path ORDER BY path;
INSERT INTO events VALUES (7);
DELETE FROM events;
TRUNCATE events;
CREATE SCHEMA flat;
IMPORT FOREIGN SCHEMA flat FROM SERVER cairn INTO flat OPTIONS (files 'split');
SELECT * FROM flat.flat WHERE path = 'b.csv';
DELETE FROM files;
DROP FOREIGN TABLE files, people, events, texts;
DROP SCHEMA flat CASCADE;
