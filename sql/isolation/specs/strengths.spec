# The four strengths of row locks conflict with each other and with writes as documented.

setup { DO 'BEGIN PERFORM reset_tables(); END'; }

session a
setup { BEGIN; }
step a_key_share { SELECT * FROM t WHERE id = 1 FOR KEY SHARE; }
step a_share { SELECT * FROM t WHERE id = 1 FOR SHARE; }
step a_no_key { SELECT * FROM t WHERE id = 1 FOR NO KEY UPDATE; }
step a_exclusive { SELECT * FROM t WHERE id = 1 FOR UPDATE; }
step a_update { UPDATE t SET v = v + 1 WHERE id = 1; }
step a_delete { DELETE FROM t WHERE id = 1; }
step a_commit { COMMIT; }

session b
step b_key_share { SELECT id FROM t WHERE id = 1 FOR KEY SHARE NOWAIT; }
step b_share { SELECT id FROM t WHERE id = 1 FOR SHARE NOWAIT; }
step b_no_key { SELECT id FROM t WHERE id = 1 FOR NO KEY UPDATE NOWAIT; }
step b_exclusive { SELECT id FROM t WHERE id = 1 FOR UPDATE NOWAIT; }
step b_update { UPDATE t SET v = v * 2 WHERE id = 1 RETURNING *; }
step b_move { UPDATE t SET id = 4 WHERE id = 1 RETURNING *; }
step b_delete { DELETE FROM t WHERE id = 1 RETURNING *; }

permutation a_key_share b_key_share b_share b_no_key b_exclusive a_commit
permutation a_share b_key_share b_share b_no_key b_exclusive a_commit
permutation a_no_key b_key_share b_share b_no_key b_exclusive a_commit
permutation a_exclusive b_key_share b_share b_no_key b_exclusive a_commit
permutation a_update b_key_share b_share a_commit
permutation a_delete b_key_share a_commit
permutation a_key_share b_update a_commit
permutation a_key_share b_update a_update a_commit b_update
permutation a_key_share b_move a_commit
permutation a_key_share b_delete a_commit
permutation a_share b_update a_update a_commit
permutation a_exclusive b_update a_update a_commit
