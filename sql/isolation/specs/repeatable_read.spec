# Above READ COMMITTED, a statement fails at once if its row has changed since the snapshot.

setup { DO 'BEGIN PERFORM reset_tables(); END'; }

session a
setup { BEGIN; }
step a_update { UPDATE t SET v = v + 1 WHERE id = 1; }
step a_delete { DELETE FROM t WHERE id = 1; }
step a_insert { INSERT INTO t VALUES (4, 40); }
step a_lock { SELECT * FROM t WHERE id = 1 FOR UPDATE; }
step a_put { UPDATE kv SET value = 'a' WHERE key = 'a'; }
step a_commit { COMMIT; }
step a_rollback { ROLLBACK; }

session b
step b_begin { BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t WHERE id = 2; }
step b_serializable { BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT * FROM t WHERE id = 2; }
step b_update { UPDATE t SET v = v * 2 WHERE id = 1 RETURNING *; }
step b_update_all { UPDATE t SET v = v * 2; }
step b_delete { DELETE FROM t WHERE id = 1; }
step b_put { UPDATE kv SET value = 'b' WHERE key = 'a'; }
step b_lock { SELECT * FROM t WHERE id = 1 FOR SHARE; }
step b_key_share { SELECT * FROM t WHERE id = 1 FOR KEY SHARE; }
step b_upsert { INSERT INTO t VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET v = excluded.v RETURNING *; }
step b_nothing { INSERT INTO t VALUES (2, 0), (4, 0) ON CONFLICT DO NOTHING; }
step b_commit { COMMIT; }
step b_show { SELECT * FROM t ORDER BY id; }

permutation b_begin a_update b_update a_commit b_commit
permutation b_begin a_update b_update a_rollback b_commit b_show
permutation b_begin a_update a_commit b_update b_commit
permutation b_begin a_update a_commit b_update_all b_commit b_show
permutation b_begin a_delete b_update a_commit b_commit
permutation b_begin a_update b_delete a_commit b_commit
permutation b_begin a_put b_put a_commit b_commit
permutation b_begin a_lock b_update a_commit b_commit b_show
permutation b_begin a_update b_lock a_commit b_commit
permutation b_begin a_delete b_lock a_commit b_commit
permutation b_begin a_update a_commit b_key_share b_commit
permutation b_begin a_update a_commit b_upsert b_commit b_show
permutation b_begin a_update b_upsert a_rollback b_commit b_show
permutation b_begin a_delete a_commit b_upsert b_commit b_show
permutation b_begin a_insert b_nothing a_commit b_commit
permutation b_begin a_insert b_nothing a_rollback b_commit b_show
permutation b_serializable a_update b_update a_commit b_commit
permutation b_serializable a_update b_upsert a_commit b_commit
