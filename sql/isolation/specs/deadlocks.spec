# PostgreSQL detects deadlocks among rows, also if one of the rows is in a local table. Session b is
# always the victim, because only it checks in time. The markers make the output independent of
# whether b is seen waiting first.

setup { DO 'BEGIN PERFORM reset_tables(); END'; }

session a
setup { BEGIN; SET deadlock_timeout = '1000s'; }
step a_1 { UPDATE t SET v = v + 1 WHERE id = 1; }
step a_2 { UPDATE t SET v = v + 1 WHERE id = 2; }
step a_share { SELECT * FROM t WHERE id = 1 FOR SHARE; }
step a_insert_4 { INSERT INTO t VALUES (4, 1); }
step a_insert_5 { INSERT INTO t VALUES (5, 1); }
step a_local { UPDATE local SET v = v + 1 WHERE id = 1; }
step a_commit { COMMIT; }
step a_show { SELECT * FROM t ORDER BY id; }

session b
setup { BEGIN; SET deadlock_timeout = '10ms'; }
step b_1 { UPDATE t SET v = v * 2 WHERE id = 1; }
step b_2 { UPDATE t SET v = v * 2 WHERE id = 2; }
step b_share { SELECT * FROM t WHERE id = 1 FOR SHARE; }
step b_insert_4 { INSERT INTO t VALUES (4, 2); }
step b_insert_5 { INSERT INTO t VALUES (5, 2); }
step b_local { UPDATE local SET v = v * 2 WHERE id = 1; }
step b_commit { COMMIT; }

permutation a_1 b_2 a_2(b_1) b_1(*) b_commit a_commit a_show
permutation a_share b_share a_1(b_1) b_1(*) b_commit a_commit a_show
permutation a_insert_4 b_insert_5 a_insert_5(b_insert_4) b_insert_4(*) b_commit a_commit a_show
permutation a_1 b_local a_local(b_1) b_1(*) b_commit a_commit a_show
permutation a_local b_1 a_1(b_local) b_local(*) b_commit a_commit a_show
