-- pgbench's tables at scale 1, in Cairn. The history needs a key, which pgbench's has not.
CREATE FOREIGN TABLE pgbench_branches (bid int OPTIONS (key '1') NOT NULL, bbalance int, filler char(88))
    SERVER cairn OPTIONS (prefix 'bench/branches/', format 'json');
CREATE FOREIGN TABLE pgbench_tellers (tid int OPTIONS (key '1') NOT NULL, bid int, tbalance int, filler char(84))
    SERVER cairn OPTIONS (prefix 'bench/tellers/', format 'json');
CREATE FOREIGN TABLE pgbench_accounts (aid int OPTIONS (key '1') NOT NULL, bid int, abalance int, filler char(84))
    SERVER cairn OPTIONS (prefix 'bench/accounts/', format 'json');
CREATE FOREIGN TABLE pgbench_history (hid uuid OPTIONS (key '1') NOT NULL DEFAULT gen_random_uuid(),
                                      tid int, bid int, aid int, delta int, mtime timestamp, filler char(22))
    SERVER cairn OPTIONS (prefix 'bench/history/', format 'json');

INSERT INTO pgbench_branches VALUES (1, 0);
INSERT INTO pgbench_tellers SELECT g, 1, 0 FROM generate_series(1, 10) g;
INSERT INTO pgbench_accounts SELECT g, 1, 0, '' FROM generate_series(1, 100000) g;

CREATE VIEW balanced AS
    SELECT (SELECT sum(delta) FROM pgbench_history) = ALL (ARRAY[(SELECT sum(bbalance) FROM pgbench_branches),
                                                                 (SELECT sum(tbalance) FROM pgbench_tellers),
                                                                 (SELECT sum(abalance) FROM pgbench_accounts)]);
