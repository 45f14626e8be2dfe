-- Row estimates come from the cluster's counts, the option "rows", or ANALYZE.
CREATE FOREIGN TABLE few (id int OPTIONS (key '1'), n int) SERVER cairn OPTIONS (prefix 'e/few/', format 'json');
CREATE FOREIGN TABLE many (id int OPTIONS (key '1'), n int, note text) SERVER cairn OPTIONS (prefix 'e/many/', format 'json');
CREATE TABLE local (id int PRIMARY KEY, pad text);
CREATE FUNCTION expected(query text) RETURNS numeric LANGUAGE plpgsql AS $$
DECLARE plan json;
BEGIN
    EXECUTE 'EXPLAIN (FORMAT json) ' || query INTO plan;
    RETURN plan -> 0 -> 'Plan' ->> 'Plan Rows';
END $$;
SET client_min_messages = warning;
INSERT INTO local SELECT i, 'x' FROM generate_series(1, 100000) i;
ANALYZE local;
SELECT expected('SELECT * FROM few');
INSERT INTO few SELECT i, i FROM generate_series(1, 10) i;
INSERT INTO many SELECT i, i % 4, CASE WHEN i % 2 = 0 THEN 'even' END FROM generate_series(1, 20000) i;
RESET client_min_messages;
SELECT expected('SELECT * FROM few');
SELECT expected('SELECT * FROM many') BETWEEN 10000 AND 40000 AS is_near;
SELECT plan($$ SELECT * FROM local JOIN few USING (id) $$);
-- The cached rows of a repeated scan spill to a file if work_mem is small.
SET work_mem = '64kB';
SELECT g, (SELECT sum(id) FROM many WHERE n = g) FROM generate_series(0, 4) g;
SELECT g, (SELECT string_agg(id::text, ' ') FROM (SELECT id FROM many WHERE n = g % 4 LIMIT 3 + g) m) IS NOT NULL AS is_there FROM generate_series(0, 6) g;
RESET work_mem;
-- A key range is counted if its size affects the join plan.
SELECT expected($$ SELECT * FROM few a, many b WHERE b.id BETWEEN 1 AND 30 $$);
-- Keys are unique: a join by key has no more rows than its other side, and may be removed.
SELECT expected('SELECT * FROM few JOIN many USING (id)');
SELECT plan('SELECT few.* FROM few LEFT JOIN many USING (id)');
SELECT plan('SELECT few.* FROM few LEFT JOIN many ON few.id = many.n');
ANALYZE few, many;
SELECT relname, reltuples FROM pg_class WHERE relname IN ('few', 'many') ORDER BY 1;
SELECT attname, n_distinct, null_frac BETWEEN 0.45 AND 0.55 AS half_null FROM pg_stats WHERE tablename = 'many' ORDER BY attname;
SELECT expected('SELECT * FROM many WHERE n = 2') BETWEEN 2500 AND 10000 AS is_near;
ALTER FOREIGN TABLE few OPTIONS (ADD rows '5000000');
SELECT expected('SELECT * FROM few');
ALTER FOREIGN TABLE few OPTIONS (SET rows '-1');
ALTER FOREIGN TABLE few OPTIONS (SET rows 'many');
DELETE FROM few; DELETE FROM many;
DROP FOREIGN TABLE few, many;
DROP TABLE local;
DROP FUNCTION expected;
