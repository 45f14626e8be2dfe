-- Typed key columns: the ranges, lists and sort orders that follow from the keys' text.
CREATE FOREIGN TABLE event (tenant int OPTIONS (key '1'), at timestamptz OPTIONS (key '2'), n int) SERVER cairn OPTIONS (prefix 'y/event/', format 'json');
CREATE FOREIGN TABLE day (day date OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 'y/day/', format 'json');
CREATE FOREIGN TABLE num (id int OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 'y/num/', format 'json');
CREATE FOREIGN TABLE item (id uuid OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 'y/item/', format 'json');
SET client_min_messages = warning;
SET timezone = 'UTC';
INSERT INTO event SELECT t, timestamptz '2026-01-01 00:00Z' + h * interval '1 hour', h FROM generate_series(1, 3) t, generate_series(0, 47) h;
INSERT INTO day SELECT date '2026-01-01' + i, i FROM generate_series(0, 89) i;
INSERT INTO day VALUES ('10000-01-01', -1), ('infinity', -2), ('0044-03-15 BC', -3);
INSERT INTO num SELECT i, i FROM generate_series(-20, 3000) i;
INSERT INTO item SELECT lpad(to_hex(i), 32, '0')::uuid, i FROM generate_series(0, 99) i;
RESET client_min_messages;
-- A key column that follows columns with equality conditions, in both directions.
SELECT plan($$ SELECT * FROM event WHERE tenant = 2 AND at >= '2026-01-02' ORDER BY at DESC LIMIT 3 $$);
SELECT at, n FROM event WHERE tenant = 2 AND at >= '2026-01-02' ORDER BY at DESC LIMIT 3;
SELECT plan($$ SELECT * FROM event WHERE tenant = 2 AND at >= '-infinity' AND at < 'infinity' $$);
SELECT count(*) FROM event WHERE tenant = 2 AND at >= '-infinity' AND at < 'infinity';
SELECT plan($$ SELECT * FROM event WHERE tenant = 2 AND at > 'infinity' $$);
SELECT plan($$ SELECT * FROM event WHERE tenant IN (1, 3) AND at = '2026-01-02' $$);
SELECT plan($$ SELECT * FROM event WHERE tenant IN (1, 3) $$);
SELECT plan($$ SELECT * FROM event WHERE (tenant, at) IN ((1, '2026-01-02'), (2, '2026-01-03'), (3, '2026-01-01')) $$);
SELECT * FROM event WHERE (tenant, at) IN ((1, '2026-01-02'), (2, '2026-01-03'), (3, '2026-01-01')) ORDER BY tenant;
SELECT count(*) FROM event WHERE tenant IN (1, 3) AND at BETWEEN '2026-01-01 10:00Z' AND '2026-01-01 12:00Z';
-- Dates BC or after the year 9999 sort differently as text, so an open range also searches for them.
SELECT plan($$ SELECT * FROM day WHERE day BETWEEN '2026-01-10' AND '2026-01-12' $$);
SELECT plan($$ SELECT * FROM day WHERE day >= '2026-03-30' $$);
SELECT plan($$ SELECT * FROM day WHERE day < '2026-01-03' $$);
SELECT plan($$ SELECT * FROM day WHERE day > 'infinity' $$);
SELECT * FROM day WHERE day < '2026-01-03' ORDER BY day;
SELECT count(*) FROM day WHERE day > '2026-03-30';
BEGIN;
INSERT INTO day VALUES ('10001-01-01', -5), ('2025-01-01', 0);
UPDATE day SET n = -9 WHERE day = '10000-01-01';
SELECT * FROM day WHERE day >= '2026-03-31' ORDER BY day;
ROLLBACK;
SELECT plan($$ SELECT * FROM day ORDER BY day LIMIT 2 $$);
SELECT * FROM day WHERE day BETWEEN '2026-01-10' AND '2026-01-12' ORDER BY day;
SELECT * FROM day WHERE day >= '2026-03-30' ORDER BY day;
SELECT * FROM day ORDER BY day LIMIT 2;
-- Integers: a short span is looked up by key, a long one is scanned by number of digits.
SELECT plan($$ SELECT * FROM num WHERE id BETWEEN 8 AND 11 $$);
SELECT plan($$ SELECT * FROM num WHERE id BETWEEN 1000 AND 2999 $$);
SELECT plan($$ SELECT * FROM num WHERE id BETWEEN -3000 AND -1000 $$);
SELECT plan($$ SELECT * FROM num WHERE id > 8 $$);
SELECT id FROM num WHERE id BETWEEN -2 AND 2 ORDER BY id;
SELECT count(*), min(id), max(id) FROM num WHERE id BETWEEN 1000 AND 2999;
SELECT count(*), min(id), max(id) FROM num WHERE id BETWEEN -3000 AND 2999;
SELECT count(*) FROM num WHERE id BETWEEN 9 AND 8;
-- Uuids sort as their text.
SELECT plan($$ SELECT * FROM item WHERE id > '00000000-0000-0000-0000-000000000060' ORDER BY id $$);
SELECT n FROM item WHERE id > '00000000-0000-0000-0000-000000000060' ORDER BY id;
SELECT n FROM item ORDER BY id DESC LIMIT 1;
DELETE FROM event; DELETE FROM day; DELETE FROM num; DELETE FROM item;
DROP FOREIGN TABLE event, day, num, item;
