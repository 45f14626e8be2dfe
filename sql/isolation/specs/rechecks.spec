# After a wait at READ COMMITTED, the plan is evaluated again on the new version of the locked row,
# with the same rows of all other tables.

setup { DO 'BEGIN PERFORM reset_tables(); END'; }
teardown { SET client_min_messages = warning; DROP FUNCTION IF EXISTS report CASCADE; }

session a
setup { BEGIN; }
step a_update { UPDATE t SET v = v + 1 WHERE id = 1; }
step a_update_all { UPDATE t SET v = v + 1; }
step a_update_u { UPDATE u SET v = v + 1 WHERE id = 1; }
step a_update_local { UPDATE local SET v = v + 1 WHERE id = 1; }
step a_update_p { UPDATE p SET v = v + 1 WHERE id IN (2, 11); }
step a_commit { COMMIT; }

session b
setup { RESET ALL; }
step b_loops { SET enable_hashjoin = off; SET enable_mergejoin = off; SET enable_material = off; }
step b_merges { SET enable_hashjoin = off; SET enable_nestloop = off; }
step b_hashes { SET enable_mergejoin = off; SET enable_nestloop = off; }
step b_where { UPDATE t SET v = 0 WHERE v = 10 RETURNING *; }
step b_where_key { DELETE FROM t WHERE id = 1 AND v = 10 RETURNING *; }
step b_join { UPDATE t SET v = t.v + u.v FROM u WHERE u.id = t.id; }
step b_join_local { UPDATE t SET v = t.v + local.v FROM local WHERE local.id = t.id; }
step b_join_fails { DELETE FROM t USING u WHERE u.v = t.v * 10; }
step b_join_rejects { UPDATE t SET v = 0 FROM local WHERE local.v * 10 = t.v AND local.id = 2; }
step b_join_twice { UPDATE t SET v = t.v + 100 FROM generate_series(1, 2) AS g WHERE t.id = 1; }
step b_join_second { UPDATE t SET v = t.v + 100 FROM (VALUES (10), (11)) AS s (n) WHERE t.v <= n AND t.id = 1; }
step b_join_self { UPDATE t SET v = t.v + o.v FROM t AS o WHERE o.id = t.id AND t.id = 1; }
step b_subquery { UPDATE t SET v = v + (SELECT v FROM u WHERE u.id = t.id) WHERE id = 1; }
step b_count { UPDATE t SET v = v + (SELECT count(*) FROM u WHERE u.id = t.id) WHERE id = 1; }
step b_local { UPDATE local SET v = local.v + t.v FROM t WHERE t.id = local.id AND t.id = 1 RETURNING local.v; }
step b_partitions { UPDATE p SET v = v * 2; }
step b_trigger {
    CREATE FUNCTION report() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN RAISE NOTICE ''% -> %'', OLD.v, NEW.v; RETURN NEW; END';
    CREATE TRIGGER report BEFORE UPDATE ON u FOR EACH ROW WHEN (NEW.v > 999) EXECUTE FUNCTION report();
}
step b_triggered { UPDATE u SET v = v * 10 WHERE id = 1; }
step b_lock { SELECT * FROM t WHERE id = 1 FOR UPDATE; }
step b_lock_where { SELECT * FROM t WHERE v IN (10, 20) ORDER BY id FOR UPDATE; }
step b_lock_join { SELECT * FROM t JOIN u USING (id) WHERE id = 1 FOR UPDATE; }
step b_lock_of { SELECT * FROM t JOIN u USING (id) WHERE id = 1 FOR UPDATE OF t; }
step b_lock_join_fails { SELECT t.id FROM t JOIN u ON u.v = t.v * 10 ORDER BY t.id FOR UPDATE; }
step b_lock_mixed { SELECT * FROM t JOIN local USING (id) WHERE id = 1 FOR UPDATE; }
step b_show { SELECT * FROM t ORDER BY id; }
step b_show_p { SELECT * FROM p ORDER BY id; }
step b_show_u { SELECT * FROM u ORDER BY id; }

permutation a_update b_where a_commit
permutation a_update b_where_key a_commit
permutation b_loops a_update_all a_update_u b_join a_commit b_show
permutation b_merges a_update_all a_update_u b_join a_commit b_show
permutation b_hashes a_update_all a_update_u b_join a_commit b_show
permutation a_update b_join_local a_commit b_show
permutation a_update b_join_fails a_commit b_show
permutation a_update b_join_rejects a_commit b_show
permutation a_update b_join_twice a_commit b_show
permutation a_update b_join_second a_commit b_show
permutation a_update b_join_self a_commit b_show
permutation a_update a_update_u b_subquery a_commit b_show
permutation a_update b_count a_commit b_show
permutation a_update a_update_local b_local a_commit
permutation a_update_p b_partitions a_commit b_show_p
permutation b_trigger a_update_u b_triggered a_commit b_show_u
permutation a_update b_lock a_commit
permutation a_update b_lock_where a_commit
permutation a_update a_update_u b_lock_join a_commit
permutation a_update a_update_u b_lock_of a_commit
permutation a_update b_lock_join_fails a_commit
permutation a_update_local b_lock_mixed a_commit
