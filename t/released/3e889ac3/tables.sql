-- Tables and statements that are new in this release. The variable endpoints names a cluster.
\set VERBOSITY sqlstate
SET client_min_messages = error;
CREATE SERVER shop FOREIGN DATA WRAPPER cairn_fdw
    OPTIONS (endpoints :'endpoints', owns 'shop/', timeout '60s', commit_timeout '60s');

-- The recorded data has the owned table orders, so this database must join first.
CREATE FOREIGN TABLE notes (id bigserial OPTIONS (key '1'), body text) SERVER shop;
SELECT cairn_join('shop');
SELECT * FROM orders ORDER BY id;
INSERT INTO orders (code) VALUES ('a');
BEGIN;
INSERT INTO orders (code) VALUES ('new') RETURNING id > 18, currency;
ROLLBACK;

CREATE FOREIGN TABLE notes (id bigserial OPTIONS (key '1'), body text) SERVER shop;
INSERT INTO notes VALUES (5, 'with its own id');
INSERT INTO notes (body) VALUES ('next') RETURNING id;
SELECT cairn_advance('notes', 'id', 1000);
INSERT INTO notes (body) VALUES ('after a gap') RETURNING id;
ALTER TABLE notes ADD stars int NOT NULL DEFAULT 3;
ALTER TABLE notes RENAME body TO words;
ALTER TABLE notes RENAME TO remarks;

-- DROP keeps the rows and the migrated definition. cairn_drop deletes them.
DROP FOREIGN TABLE notes;
SELECT cairn_join('shop');
SELECT id, words, stars FROM notes ORDER BY id;
SELECT cairn_drop('notes');
SELECT count(*) FROM kv WHERE key LIKE 'shop/notes/%';
