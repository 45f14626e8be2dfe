# SKIP LOCKED with LIMIT hands each row to one session, and locks only the rows that it returns.

setup { DO 'BEGIN PERFORM reset_tables(); END'; }

session a
setup { BEGIN; }
step a_next { SELECT * FROM t WHERE v > 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED; }
step a_share { SELECT * FROM t ORDER BY id LIMIT 2 FOR SHARE SKIP LOCKED; }
step a_finish { UPDATE t SET v = 0 WHERE id = 1; }
step a_change { UPDATE t SET v = v + 1 WHERE id = 2; DELETE FROM t WHERE id = 3; }
step a_lock_u { SELECT * FROM u WHERE id = 1 FOR UPDATE; }
step a_commit { COMMIT; }

session b
setup { BEGIN; }
step b_next { SELECT * FROM t WHERE v > 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED; }
step b_key { SELECT * FROM t WHERE id = 1 FOR UPDATE SKIP LOCKED; }
step b_share { SELECT * FROM t ORDER BY id LIMIT 1 FOR SHARE SKIP LOCKED; }
step b_join { SELECT * FROM t JOIN u USING (id) ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED; }
step b_take {
    DELETE FROM t WHERE id = (SELECT id FROM t ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED) RETURNING *;
}
step b_claim {
    WITH next AS (SELECT id FROM t WHERE v > 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED)
    UPDATE t SET v = -v FROM next WHERE t.id = next.id RETURNING t.*;
}
step b_declare { DECLARE c CURSOR FOR SELECT * FROM t WHERE v > 0 ORDER BY id FOR UPDATE SKIP LOCKED; }
step b_fetch { FETCH ALL c; }
step b_commit { COMMIT; }

session c
step c_rest { SELECT * FROM t ORDER BY id FOR UPDATE SKIP LOCKED; }

permutation a_next b_next c_rest a_commit c_rest b_commit
permutation a_next b_key a_finish a_commit b_next b_commit
permutation a_share b_share b_next c_rest a_commit b_commit
permutation a_lock_u b_join a_commit b_commit
permutation a_next b_take b_take b_take a_commit b_commit c_rest
permutation a_next b_claim b_claim b_claim a_commit b_commit c_rest
permutation b_declare a_finish a_change a_commit b_fetch b_commit
