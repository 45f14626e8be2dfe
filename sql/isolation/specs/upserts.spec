# ON CONFLICT waits for a session that is inserting, updating or deleting the same key.

setup { DO 'BEGIN PERFORM reset_tables(); END'; }

session a
setup { BEGIN; }
step a_insert { INSERT INTO t VALUES (4, 40); }
step a_upsert { INSERT INTO t VALUES (4, 40) ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v; }
step a_update { UPDATE t SET v = v + 1 WHERE id = 1; }
step a_delete { DELETE FROM t WHERE id = 1; }
step a_nothing { INSERT INTO t VALUES (1, 0), (2, 0) ON CONFLICT DO NOTHING; }
step a_where { INSERT INTO t VALUES (1, 0) ON CONFLICT (id) DO UPDATE SET v = 0 WHERE false; }
step a_insert_p { INSERT INTO p VALUES (4, 40); }
step a_commit { COMMIT; }
step a_rollback { ROLLBACK; }

session b
step b_upsert_4 { INSERT INTO t VALUES (4, 1) ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v RETURNING *; }
step b_upsert_1 { INSERT INTO t VALUES (1, 1) ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v RETURNING *; }
step b_many { INSERT INTO t SELECT g, 1 FROM generate_series(3, 5) AS g ON CONFLICT (id) DO UPDATE SET v = t.v + 1; }
step b_nothing { INSERT INTO t VALUES (3, 0), (4, 0), (5, 0) ON CONFLICT DO NOTHING; }
step b_nothing_p { INSERT INTO p VALUES (1, 0), (4, 0), (5, 0), (11, 0) ON CONFLICT DO NOTHING; }
step b_move { INSERT INTO t VALUES (2, 0) ON CONFLICT (id) DO UPDATE SET id = 4; }
step b_update { UPDATE t SET v = v * 2 WHERE id = 1 RETURNING *; }
step b_show { SELECT * FROM t ORDER BY id; }
step b_show_p { SELECT * FROM p ORDER BY id; }

permutation a_upsert b_upsert_4 a_commit
permutation a_upsert b_upsert_4 a_rollback
permutation a_update b_upsert_1 a_commit
permutation a_delete b_upsert_1 a_commit
permutation a_insert b_many a_commit b_show
permutation a_insert b_nothing a_commit b_show
permutation a_insert b_nothing a_rollback b_show
permutation a_insert_p b_nothing_p a_commit b_show_p
permutation a_insert b_move a_commit b_show
permutation a_insert b_move a_rollback b_show
permutation a_nothing b_update a_commit
permutation a_where b_update a_commit
