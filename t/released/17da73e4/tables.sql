-- Tables and statements that are new in this release. The variable endpoints names a cluster.
\set VERBOSITY sqlstate
SET client_min_messages = error;
CREATE FOREIGN TABLE rel_bills (
    id bigint OPTIONS (key '1') DEFAULT cairn_nextval('r/.sequences/bills'), code text, total numeric)
    SERVER cairn OPTIONS (prefix 'r/bills/', format 'json', keep_fields 'true');
CREATE UNIQUE INDEX rel_code ON rel_bills (code);
CREATE INDEX rel_total ON rel_bills (total);
INSERT INTO rel_bills (code, total) VALUES ('a', 1), ('b', 2), ('c', 3) RETURNING id;
INSERT INTO rel_bills (id, code) VALUES (9, 'a');
INSERT INTO rel_bills (id, code, total) VALUES (9, 'a', 5)
    ON CONFLICT (code) DO UPDATE SET total = excluded.total;
SELECT id, code FROM rel_bills WHERE total > 2 ORDER BY total LIMIT 2;
SELECT min(total), max(total) FROM rel_bills;
SELECT cairn_setval('r/.sequences/bills', 100);
SELECT cairn_nextval('r/.sequences/bills');

BEGIN;
SELECT id FROM rel_bills WHERE id = 1 FOR NO KEY UPDATE NOWAIT;
SELECT id FROM rel_bills WHERE id = 2 FOR KEY SHARE;
SELECT id FROM rel_bills ORDER BY total LIMIT 1 FOR UPDATE SKIP LOCKED;
SET LOCAL cairn.label = 'job';
UPDATE rel_bills SET total = total + 10 WHERE id = 2;
COMMIT;

ALTER TABLE rel_bills ADD currency text DEFAULT 'EUR';
ALTER TABLE rel_bills RENAME total TO amount;
SELECT cairn_publish('rel_bills');
SELECT name FROM cairn_indexes WHERE prefix = 'r/bills/' ORDER BY name;
CREATE SCHEMA rel_copy;
IMPORT FOREIGN SCHEMA "r" FROM SERVER cairn INTO rel_copy;
SELECT * FROM rel_copy.rel_bills ORDER BY id;
DROP SCHEMA rel_copy CASCADE;
DROP INDEX rel_code;
DROP INDEX rel_total;
DROP FOREIGN TABLE rel_bills;
DELETE FROM kv WHERE key LIKE 'r/%';
