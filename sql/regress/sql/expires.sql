-- Row expiry: the column expires_at.
CREATE FOREIGN TABLE kv (key text COLLATE "C" NOT NULL, value text, expires_at timestamptz) SERVER cairn OPTIONS (prefix 'expires/');
CREATE FOREIGN TABLE kb (k bytea OPTIONS (role 'key'), v bytea OPTIONS (role 'value'), n bigint OPTIONS (role 'size')) SERVER cairn OPTIONS (prefix 'expires/');
CREATE FOREIGN TABLE keys_only (key text) SERVER cairn OPTIONS (prefix 'expires/');
SET timezone = 'UTC';
INSERT INTO kv (key, value, expires_at) VALUES ('e1', 'x', '2099-01-01'), ('e2', 'x', NULL), ('e3', 'x', 'infinity') RETURNING key, expires_at;
COPY kv (key, value, expires_at) FROM stdin;
e4	x	2098-01-01
e5	x	\N
\.
SELECT key, expires_at FROM kv WHERE key LIKE 'e%';
UPDATE kv SET value = 'direct' WHERE key = 'e1';
UPDATE kv SET value = value || '!' WHERE key = 'e4' RETURNING value, expires_at;
UPDATE kb SET v = 'other' WHERE k = 'e4' AND n > 0;
UPDATE keys_only SET key = 'e6' WHERE key = 'e4';
UPDATE kv SET expires_at = '2097-01-01' WHERE key = 'e2' RETURNING expires_at;
SELECT key, value, expires_at FROM kv WHERE key LIKE 'e%';
INSERT INTO kv (key, value, expires_at) VALUES ('e1', 'x', '2096-01-01') ON CONFLICT (key) DO UPDATE SET expires_at = excluded.expires_at RETURNING value, expires_at;
INSERT INTO kv (key, value) VALUES ('e2', 'met') ON CONFLICT (key) DO UPDATE SET value = excluded.value RETURNING value, expires_at;
BEGIN;
UPDATE kv SET value = 'block' WHERE key = 'e1';
SELECT value, expires_at FROM kv WHERE key = 'e1';
UPDATE kv SET expires_at = NULL WHERE key = 'e1';
UPDATE kv SET value = 'blocked' WHERE key = 'e1';
SELECT value, expires_at FROM kv WHERE key = 'e1';
COMMIT;
SELECT token FROM cairn_changes('kv') \gset
UPDATE kv SET expires_at = now() - interval '1 hour' WHERE key = 'e2';
SELECT key, value, expires_at FROM kv WHERE key LIKE 'e%';
SELECT token FROM cairn_changes('kv', :'token') LIMIT 1 \gset
SELECT kind, data, expired FROM cairn_changes('kv', :'token', '30s') WHERE kind = 'delete';
DELETE FROM kv;
RESET timezone;
DROP FOREIGN TABLE kv, kb, keys_only;
