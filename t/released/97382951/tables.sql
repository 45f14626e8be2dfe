-- Tables and statements that are new in this release. The variable endpoints names a cluster.
\set VERBOSITY sqlstate
SET client_min_messages = error;
SET TimeZone = 'UTC';
CREATE TYPE rel_state AS ENUM ('open', 'paid');
CREATE FOREIGN TABLE rel_orders (
    id bigint OPTIONS (key '1') DEFAULT cairn_nextval('s/.sequences/orders'),
    code char(3), state rel_state, total int)
    SERVER cairn OPTIONS (prefix 's/orders/', format 'json', keep_fields 'true');
CREATE UNIQUE INDEX rel_code ON rel_orders (code);
CREATE INDEX rel_by_state ON rel_orders (state);
INSERT INTO rel_orders (code, state, total) VALUES ('a', 'open', 1), ('b', 'paid', 2);
SELECT lastval();
INSERT INTO rel_orders (id, code) VALUES (9, 'a  ');
SELECT id FROM rel_orders WHERE state = 'paid';
SELECT ctid FROM rel_orders;

ALTER INDEX rel_code RENAME TO rel_by_code;
BEGIN;
DROP INDEX rel_by_code;
ROLLBACK;
SELECT name FROM cairn_indexes WHERE prefix = 's/orders/' ORDER BY name;

SELECT cairn_publish('rel_orders');
CREATE SCHEMA rel_copy;
IMPORT FOREIGN SCHEMA "s" FROM SERVER cairn INTO rel_copy;
BEGIN;
ALTER TABLE rel_orders ALTER total TYPE bigint USING total::bigint;
ALTER TABLE rel_orders ADD doubled bigint GENERATED ALWAYS AS (total * 2) STORED;
SELECT cairn_publish('rel_orders');
COMMIT;
UPDATE rel_copy.rel_orders SET total = 0;
SELECT cairn_refresh('rel_copy.rel_orders');
INSERT INTO kv (key, value) VALUES ('s/orders/7', '{"code":"c","total":3}');
SELECT cairn_fill('rel_orders');
SELECT * FROM rel_copy.rel_orders WHERE id BETWEEN 1 AND 10 ORDER BY id;

CREATE FOREIGN TABLE rel_times (code char(2) OPTIONS (key '1'), at timestamptz) SERVER cairn
    OPTIONS (prefix 's/times/', format 'json', date_order 'DMY', time_zone 'Europe/Berlin');
INSERT INTO kv (key, value) VALUES ('s/times/de', '{"at":"03/04/2026 10:00"}');
SELECT * FROM rel_times;

DROP SCHEMA rel_copy CASCADE;
DROP INDEX rel_by_code;
DROP INDEX rel_by_state;
DROP FOREIGN TABLE rel_orders, rel_times;
DELETE FROM kv WHERE key LIKE 's/%';
