# Rolling back to a savepoint releases the locks taken since. Releasing a savepoint keeps them.

setup { DO 'BEGIN PERFORM reset_tables(); END'; }

session a
setup { BEGIN; }
step a_savepoint { SAVEPOINT s; }
step a_share { SELECT * FROM t WHERE id = 1 FOR SHARE; }
step a_lock { SELECT * FROM t WHERE id = 1 FOR UPDATE; }
step a_update { UPDATE t SET v = v + 1 WHERE id = 1; }
step a_insert { INSERT INTO t VALUES (4, 40); }
step a_caught {
    DO 'BEGIN UPDATE t SET v = 0 WHERE id = 1; RAISE division_by_zero;
        EXCEPTION WHEN division_by_zero THEN END';
}
step a_declare { DECLARE c CURSOR FOR SELECT * FROM t WHERE id = 1 FOR UPDATE; }
step a_fetch { FETCH c; }
step a_rollback_to { ROLLBACK TO s; }
step a_release { RELEASE s; }
step a_commit { COMMIT; }

session b
step b_update { UPDATE t SET v = v * 2 WHERE id = 1 RETURNING *; }
step b_share { SELECT * FROM t WHERE id = 1 FOR SHARE; }
step b_insert { INSERT INTO t VALUES (4, 0) RETURNING *; }

permutation a_savepoint a_update b_update a_rollback_to a_commit
permutation a_savepoint a_lock b_update a_rollback_to a_update a_commit b_share
permutation a_savepoint a_insert b_insert a_rollback_to a_commit
permutation a_savepoint a_update a_release b_update a_commit
permutation a_savepoint a_savepoint a_update a_release a_rollback_to b_update a_commit
permutation a_lock a_savepoint a_update a_rollback_to b_update a_commit
permutation a_share a_savepoint a_update b_share a_rollback_to b_update a_commit
permutation a_savepoint a_update a_rollback_to a_update b_update a_commit
permutation a_caught b_update a_commit
permutation a_declare a_savepoint a_fetch b_update a_rollback_to a_commit
