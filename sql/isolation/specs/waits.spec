# UPDATE, DELETE and INSERT wait for the session that has written the row, and for no other.

setup { DO 'BEGIN PERFORM reset_tables(); END'; }

session a
setup { BEGIN; }
step a_update { UPDATE t SET v = v + 1 WHERE id = 1; }
step a_delete { DELETE FROM t WHERE id = 1; }
step a_insert { INSERT INTO t VALUES (4, 40); }
step a_move { UPDATE t SET id = 4 WHERE id = 1; }
step a_miss { UPDATE t SET v = 0 WHERE id = 1 AND v = 99; UPDATE t SET v = 0 WHERE id = 4; }
step a_put { UPDATE kv SET value = 'a' WHERE key = 'a'; }
step a_remove { DELETE FROM kv WHERE key = 'a'; }
step a_commit { COMMIT; }
step a_rollback { ROLLBACK; }

session b
step b_update { UPDATE t SET v = v * 2 WHERE id = 1 RETURNING *; }
step b_update_all { WITH w AS (UPDATE t SET v = v * 2 RETURNING *) SELECT * FROM w ORDER BY id; }
step b_update_2 { UPDATE t SET v = v * 2 WHERE id = 2 RETURNING *; }
step b_update_4 { UPDATE t SET v = v * 2 WHERE id = 4 RETURNING *; }
step b_reject { UPDATE t SET v = 0 WHERE id = 1 AND v = 11 RETURNING *; }
step b_delete { DELETE FROM t WHERE id = 1 RETURNING *; }
step b_delete_blind { DELETE FROM t WHERE id = 1; }
step b_insert_1 { INSERT INTO t VALUES (1, 0); }
step b_insert_4 { INSERT INTO t VALUES (4, 0); }
step b_move { UPDATE t SET id = 4 WHERE id = 2; }
step b_put { UPDATE kv SET value = 'b' WHERE key = 'a'; }
step b_timeout { SET lock_timeout = '10ms'; }
step b_reset { RESET lock_timeout; }
step b_show { SELECT * FROM t ORDER BY id; }
step b_show_kv { SELECT * FROM kv; }

permutation a_update b_update a_commit
permutation a_update b_update a_rollback
permutation a_update b_update_all a_commit
permutation a_update b_delete a_commit
permutation a_update b_delete_blind a_commit b_show
permutation a_delete b_update a_commit
permutation a_delete b_update_all a_commit
permutation a_delete b_update a_rollback
permutation a_put b_put a_commit b_show_kv
permutation a_remove b_put a_commit b_show_kv

# Rows that the statement does not see, or does not want, are not waited for.
permutation a_update b_update_2 b_reject b_show a_commit
permutation a_insert b_update_4 a_commit
permutation a_miss b_update b_insert_4 a_commit

# New keys.
permutation a_insert b_insert_4 a_commit b_show
permutation a_insert b_insert_4 a_rollback b_show
permutation a_delete b_insert_1 a_commit b_show
permutation a_delete b_insert_1 a_rollback b_show
permutation a_insert b_move a_commit b_show
permutation a_move b_insert_4 a_commit b_show
permutation a_move b_insert_1 a_commit b_show
permutation a_move b_update a_commit b_show

# The marker reports the step as waiting even if the timeout comes first.
permutation a_update b_timeout b_update(*) b_reset a_commit
