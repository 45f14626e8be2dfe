-- What of a query becomes keys, prefixes, ranges; what stays a filter.
CREATE FOREIGN TABLE kv (key text COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'p/');
CREATE FOREIGN TABLE kd (key text, value text) SERVER cairn OPTIONS (prefix 'p/');
-- Only ICU has nondeterministic collations. Without it, the flag alone serves to check the plans.
DO $$ BEGIN
    CREATE COLLATION loose (provider = icu, locale = 'und', deterministic = false);
EXCEPTION WHEN feature_not_supported THEN
    CREATE COLLATION loose (locale = 'C.UTF-8');
    UPDATE pg_collation SET collisdeterministic = false WHERE collname = 'loose';
END $$;
CREATE FOREIGN TABLE kl (key text COLLATE loose, value text) SERVER cairn OPTIONS (prefix 'p/');
CREATE FOREIGN TABLE kb (key bytea, value text) SERVER cairn OPTIONS (prefix 'p/');
CREATE FOREIGN TABLE kc (key varchar(10) COLLATE "C", value text) SERVER cairn OPTIONS (prefix 'p/');
SET client_min_messages = warning;
INSERT INTO kv SELECT 'k' || lpad(i::text, 4, '0'), 'v' || i FROM generate_series(1, 200) i;
INSERT INTO kv VALUES ('100%', 'x'), ('a_b', 'x'), ('a\b', 'x'), ('A', 'x');
RESET client_min_messages;
-- Equality.
SELECT plan($$ SELECT * FROM kv WHERE key = 'k0001' $$);
SELECT plan($$ SELECT * FROM kv WHERE 'k0001' = key AND value = 'v1' $$);
SELECT plan($$ SELECT * FROM kv WHERE key = NULL $$);
SELECT plan($$ SELECT * FROM kd WHERE key = 'k0001' $$);
SELECT plan($$ SELECT * FROM kl WHERE key = 'k0001' $$);
SELECT plan($$ SELECT * FROM kb WHERE key = 'k0001' $$);
SELECT plan($$ SELECT * FROM kc WHERE key = 'k0001' $$);
SELECT plan($$ SELECT * FROM kv WHERE key = random()::text $$);
SELECT plan($$ SELECT * FROM kv WHERE key = value $$);
SELECT plan($$ SELECT * FROM kv WHERE upper(key) = 'A' $$);
SELECT * FROM kv WHERE key = 'k0001';
SELECT * FROM kc WHERE key = 'k0001';
SELECT * FROM kb WHERE key = 'k0001';
-- IN and ANY: each key once, in order, NULLs ignored.
SELECT plan($$ SELECT * FROM kv WHERE key IN ('k0003', 'k0001', 'k0003', 'no', NULL) $$);
SELECT * FROM kv WHERE key IN ('k0003', 'k0001', 'k0003', 'no', NULL);
SELECT * FROM kv WHERE key IN ('k0003', 'k0001', 'k0002') ORDER BY key DESC;
SELECT plan($$ SELECT * FROM kv WHERE key IN ('k0003', 'k0001') ORDER BY key DESC $$);
SELECT plan($$ SELECT * FROM kv WHERE key <> ALL ('{k0003,k0001}') $$);
SELECT plan($$ SELECT * FROM kv WHERE key = ANY (ARRAY[]::text[]) $$);
SELECT count(*) FROM kv WHERE key = ANY (ARRAY[]::text[]);
SELECT count(*), min(value) FROM kv WHERE key = ANY (SELECT 'k' || lpad(i::text, 4, '0') FROM generate_series(150, 2000) i);
SELECT plan($$ SELECT * FROM kv WHERE key = ANY (ARRAY(SELECT 'k' || lpad(i::text, 4, '0') FROM generate_series(150, 2000) i)) $$);
SELECT count(*), min(key), max(key) FROM kv WHERE key = ANY (ARRAY(SELECT 'k' || lpad(i::text, 4, '0') FROM generate_series(150, 2000) i));
-- Prefixes.
SELECT plan($$ SELECT * FROM kv WHERE key LIKE 'k000%' $$);
SELECT plan($$ SELECT * FROM kd WHERE key LIKE 'k000%' $$);
SELECT plan($$ SELECT * FROM kl WHERE key LIKE 'k000%' $$);
SELECT plan($$ SELECT * FROM kv WHERE key ^@ 'k000' $$);
SELECT plan($$ SELECT * FROM kv WHERE starts_with(key, 'k000') $$);
SELECT plan($$ SELECT * FROM kv WHERE key LIKE 'k0_0%' $$);
SELECT plan($$ SELECT * FROM kv WHERE key LIKE 'k0001' $$);
SELECT plan($$ SELECT * FROM kv WHERE key LIKE '%1' $$);
SELECT plan($$ SELECT * FROM kv WHERE key LIKE '100\%%' $$);
SELECT plan($$ SELECT * FROM kv WHERE key NOT LIKE 'k%' $$);
SELECT plan($$ SELECT * FROM kv WHERE key ILIKE 'k%' $$);
SELECT count(*) FROM kv WHERE key LIKE 'k000%';
SELECT count(*) FROM kv WHERE key ^@ 'k000';
SELECT count(*) FROM kv WHERE key LIKE 'k0_00';
SELECT key FROM kv WHERE key LIKE 'k0001';
SELECT key FROM kv WHERE key LIKE '100\%%';
SELECT key FROM kv WHERE key LIKE 'a\_b' OR key LIKE 'a\\b';
SELECT key FROM kv WHERE key NOT LIKE 'k%';
-- Ranges.
SELECT plan($$ SELECT * FROM kv WHERE key >= 'k0010' AND key < 'k0012' $$);
SELECT plan($$ SELECT * FROM kv WHERE key > 'k0010' AND key <= 'k0012' $$);
SELECT plan($$ SELECT * FROM kv WHERE key BETWEEN 'k0010' AND 'k0012' AND key LIKE 'k%' $$);
SELECT plan($$ SELECT * FROM kv WHERE 'k0010' < key $$);
SELECT plan($$ SELECT * FROM kv WHERE key > 'b' AND key < 'a' $$);
SELECT plan($$ SELECT * FROM kd WHERE key >= 'k0010' $$);
SELECT plan($$ SELECT * FROM kd WHERE key COLLATE "C" >= 'k0010' AND key COLLATE "C" < 'k0012' $$);
SELECT plan($$ SELECT * FROM kd WHERE key ~>=~ 'k0010' AND key ~<~ 'k0012' $$);
SELECT plan($$ SELECT * FROM kb WHERE key >= 'k0010' AND key < 'k0012' $$);
SELECT key FROM kv WHERE key >= 'k0010' AND key < 'k0012';
SELECT key FROM kv WHERE key > 'k0010' AND key <= 'k0012';
SELECT count(*) FROM kv WHERE key > 'b' AND key < 'a';
SELECT count(*) FROM kv WHERE key > 'k0199';
SELECT count(*) FROM kv WHERE key <= 'a';
SELECT count(*) FROM kv WHERE key < '';
SELECT count(*) FROM kv WHERE key > '';
SELECT count(*) FROM kv WHERE key < repeat('z', 600);
SELECT count(*) FROM kv WHERE key > repeat('k', 600);
SELECT key FROM kd WHERE key ~>=~ 'k0010' AND key ~<~ 'k0012';
-- Order comes for free where it is the order of bytes.
SELECT plan($$ SELECT key FROM kv ORDER BY key LIMIT 3 $$);
SELECT plan($$ SELECT key FROM kv ORDER BY key DESC LIMIT 3 $$);
SELECT plan($$ SELECT key FROM kv ORDER BY key NULLS FIRST LIMIT 3 $$);
SELECT plan($$ SELECT key FROM kd ORDER BY key LIMIT 3 $$);
SELECT plan($$ SELECT key FROM kd ORDER BY key COLLATE "C" LIMIT 3 $$);
SELECT plan($$ SELECT key FROM kc ORDER BY key LIMIT 3 $$);
SELECT plan($$ SELECT key FROM kv WHERE key LIKE 'k%' ORDER BY key DESC OFFSET 1 LIMIT 2 $$);
SELECT plan($$ SELECT min(key) FROM kv $$);
SELECT plan($$ SELECT key, count(*) FROM kv GROUP BY key ORDER BY key $$);
SELECT key FROM kv ORDER BY key LIMIT 3;
SELECT key FROM kv ORDER BY key DESC LIMIT 3;
SELECT key FROM kv WHERE key LIKE 'k%' ORDER BY key DESC OFFSET 1 LIMIT 2;
SELECT key FROM kv WHERE value LIKE '%99' ORDER BY key LIMIT 2;
SELECT min(key), max(key) FROM kv;
-- OR: each arm is looked up.
SELECT plan($$ SELECT * FROM kv WHERE key = 'k0001' OR key = 'k0003' $$);
SELECT plan($$ SELECT * FROM kv WHERE (key = 'k0001' OR key LIKE 'k002%') AND value <> 'v20' $$);
SELECT plan($$ SELECT * FROM kv WHERE key = 'k0001' OR value = 'v3' $$);
SELECT plan($$ SELECT * FROM kv WHERE key = 'k0001' OR key IN ('k0002', 'k0001') OR (key = 'k0007' AND value = 'no') $$);
SELECT key FROM kv WHERE key = 'k0001' OR key = 'k0003';
SELECT key FROM kv WHERE key = 'k0001' OR key IN ('k0002', 'k0001') OR (key = 'k0007' AND value = 'no');
SELECT key FROM kv WHERE (key = 'k0001' OR key LIKE 'k002%') AND value <> 'v20' ORDER BY key DESC;
-- Regular expressions that begin with fixed text.
SELECT plan($$ SELECT * FROM kv WHERE key ~ '^k000' $$);
SELECT plan($$ SELECT * FROM kv WHERE key ~ 'k000' $$);
SELECT plan($$ SELECT * FROM kv WHERE key ~ '^(k|a)' $$);
SELECT key FROM kv WHERE key ~ '^k000[12]';
-- Generic plans keep all of it.
SET plan_cache_mode = force_generic_plan;
PREPARE one(text) AS SELECT value FROM kv WHERE key = $1;
PREPARE several(text[]) AS SELECT value FROM kv WHERE key = ANY ($1);
PREPARE begins(text) AS SELECT count(*) FROM kv WHERE key LIKE $1;
PREPARE between_them(text, text) AS SELECT count(*) FROM kv WHERE key >= $1 AND key < $2;
EXPLAIN (COSTS OFF) EXECUTE one('k0007');
EXPLAIN (COSTS OFF) EXECUTE several('{k0007,k0008}');
EXPLAIN (COSTS OFF) EXECUTE begins('k00%');
EXPLAIN (COSTS OFF) EXECUTE between_them('k0001', 'k0005');
EXECUTE one('k0007');
EXECUTE one(NULL);
EXECUTE several('{k0007,k0008}');
EXECUTE several(NULL);
EXECUTE begins('k00%');
EXECUTE between_them('k0001', 'k0005');
RESET plan_cache_mode;
DEALLOCATE ALL;
-- Joins look keys up, if the table is large.
ALTER FOREIGN TABLE kv OPTIONS (ADD rows '1000000');
CREATE TABLE wanted (k text, n int);
INSERT INTO wanted SELECT 'k' || lpad(i::text, 4, '0'), i FROM generate_series(195, 205) i;
INSERT INTO wanted VALUES (NULL, 0);
ANALYZE wanted;
-- PostgreSQL 15 prints the operands in the other order.
SELECT replace(plan, '($0)::text = kv.key', 'kv.key = ($0)::text') AS plan FROM plan($$ SELECT n, value FROM wanted JOIN kv ON key = k $$);
SELECT n, value FROM wanted JOIN kv ON key = k ORDER BY n;
SELECT n, value FROM wanted LEFT JOIN kv ON key = k ORDER BY n;
-- The key comes from the nullable side of an outer join, and the planner may reorder the two joins.
PREPARE chained AS SELECT a.n, value FROM wanted a LEFT JOIN (wanted b LEFT JOIN kv ON key = b.k) ON b.n = a.n - 8 ORDER BY 1;
SELECT count(*) FROM plan('EXECUTE chained') line WHERE line LIKE '%Cairn Lookahead%';
EXECUTE chained;
DEALLOCATE chained;
SELECT replace(plan, '($0)::text = kv.key', 'kv.key = ($0)::text') AS plan FROM plan($$ SELECT * FROM wanted WHERE EXISTS (SELECT 1 FROM kv WHERE key = k) $$);
SELECT count(*) FROM wanted WHERE EXISTS (SELECT 1 FROM kv WHERE key = k);
SELECT n, (SELECT value FROM kv WHERE key = k) FROM wanted WHERE n > 198 AND n < 203 ORDER BY n;
SELECT n, l.key FROM wanted, LATERAL (SELECT key FROM kv WHERE key > k ORDER BY key LIMIT 1) l WHERE n < 198 ORDER BY n;
SELECT a.key FROM kv a JOIN kv b ON a.key = b.key WHERE a.key LIKE 'k000%' AND b.value = 'v3';
-- What runs for each row of another table, and is the same each time, is read twice at most, also where runs stop early.
SELECT analyzed($$ SELECT (SELECT min(key) FROM kv WHERE value = 'v' || n) FROM generate_series(1, 50) n $$);
SELECT n, (SELECT min(key) FROM kv WHERE value = 'v' || n), EXISTS (SELECT FROM kv WHERE value = 'v' || n) FROM generate_series(0, 8) n;
SELECT n, (SELECT count(value) FROM kv WHERE key LIKE 'k000%' AND length(key) > n) FROM generate_series(3, 6) n;
SELECT analyzed($$ SELECT * FROM kv WHERE key = 'k0001' $$);
SELECT analyzed($$ SELECT * FROM kv WHERE key IN ('k0001', 'k0002', 'zz') $$);
SELECT plan($$ SELECT * FROM kv WHERE key = 'k0001' $$, 'COSTS OFF, FORMAT json');
EXPLAIN (COSTS OFF, VERBOSE) SELECT key FROM kv WHERE key > 'k';
DELETE FROM kb;
DROP FOREIGN TABLE kv, kd, kl, kb, kc;
DROP TABLE wanted;
DROP COLLATION loose;
