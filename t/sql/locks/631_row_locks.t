#!/usr/bin/perl
# Shows that applications which expect to wait for rows run without retries: TPC-B, Django,
# SQLAlchemy and a job queue. It also covers what local tables have no counterpart for: the bound on
# a transaction's locks, and tables that share keys. t/sql/transactions/630_isolation.t compares the rest with local tables.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Postgres;
use JSON::PP qw(encode_json);
use List::Util qw(min);
use Test::More;

# A node that a busy machine stalls must not count as failed, because a failover may lose locks.
my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --election-timeout-ms 3000)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'");
my ($one, $two) = ($postgres->session, $postgres->session);
my ($pid_one, $pid_two) = map { $_->ask('SELECT pg_backend_pid()') =~ s/\n//r } $one, $two;
my $locks = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 25441";
is($postgres->value(<<'SQL'), '', 'tables');
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 't/', format 'json');
CREATE FOREIGN TABLE counter (id int OPTIONS (key '1') NOT NULL, n int, revision int) SERVER cairn OPTIONS (prefix 'counter/', format 'json');
CREATE FOREIGN TABLE jobs (id int OPTIONS (key '1') NOT NULL, runs int) SERVER cairn OPTIONS (prefix 'jobs/', format 'json');
INSERT INTO t SELECT g, 0 FROM generate_series(1, 2000) g;
SQL

subtest 'a lock belongs to the key' => sub {
    $one->ask('BEGIN; UPDATE t SET v = v WHERE id = 1');
    like($two->ask("SELECT key FROM kv WHERE key = 't/1' FOR UPDATE NOWAIT"), qr/ERROR:  55P03/, 'in another table');
    $postgres->value('CREATE DATABASE other');
    like($postgres->value(sprintf <<'SQL', $cluster->endpoints), qr/ERROR:  55P03/, 'and in another database');
\connect other
CREATE EXTENSION cairn_fdw;
CREATE SERVER named_otherwise FOREIGN DATA WRAPPER cairn_fdw OPTIONS (endpoints '%s');
CREATE FOREIGN TABLE raw (key text) SERVER named_otherwise OPTIONS (prefix 't/');
SELECT key FROM raw WHERE key = '1' FOR UPDATE NOWAIT;
SQL
    is($one->ask("SELECT pg_advisory_unlock_all(); $locks"), "\n1\n", 'pg_advisory_unlock_all leaves it');
    is($one->ask("COMMIT; $locks"), "0\n", 'COMMIT releases it');
};

# A session also reads the list of indexes, at a table's first use and every ten seconds. So each
# statement runs several times, and the lowest count is its own.
subtest 'round trips' => sub {
    my $trips = sub {
        my ($statement) = @_;
        return min map {
            my @counts = split /\n/, $one->ask("SELECT round_trips FROM cairn_connections; $statement; SELECT round_trips FROM cairn_connections");
            $counts[-1] - $counts[0];
        } 1 .. 3;
    };
    is($trips->('UPDATE t SET v = v WHERE id = 1'), 2, 'UPDATE by key reads once and writes');
    is($trips->('UPDATE t SET v = v WHERE id = 1 AND v = 0'), 2, 'also with another condition');
    is($trips->("INSERT INTO kv VALUES ('a', 'x'); UPDATE kv SET value = 'y' WHERE key = 'a'; DELETE FROM kv WHERE key = 'a'"), 3,
       'blind writes only write');
    is($trips->('BEGIN; SELECT v FROM t WHERE id = 1 FOR UPDATE; ROLLBACK'), 1, 'FOR UPDATE by key reads once');
    is($trips->('UPDATE t SET v = v WHERE id IN (' . join(', ', 1 .. 50) . ')'), 4, 'many rows are read again together');
};

subtest 'more rows than local locks' => sub {
    is($one->ask("BEGIN; UPDATE t SET v = v + 1; $locks; COMMIT"), "64\n", 'a transaction keeps max_locks_per_transaction of them');
    $two->ask('BEGIN; UPDATE t SET v = v + 10 WHERE id = 998');
    $one->send("BEGIN; UPDATE t SET v = v + 1; $locks");
    $postgres->wait_locked($pid_one);
    $two->ask('COMMIT');
    is($one->receive . $one->ask('COMMIT'), "65\n", 'a locked row beyond the limit is waited for, and kept');
    is($one->ask('SELECT v, count(*) FROM t GROUP BY v ORDER BY v'), "2|1999\n12|1\n", 'no update is lost');
    is($one->ask("BEGIN; SAVEPOINT s; DELETE FROM t; ROLLBACK TO s; DELETE FROM t WHERE id = 5; $locks; ROLLBACK"), "1\n",
       'a rollback to a savepoint makes room');

    # The function keeps the statement from reading its rows again in batches.
    $one->ask("CREATE FUNCTION next(v int) RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN v + 1; END'");
    my $rows = 'id BETWEEN 1001 AND 1200';
    $two->ask("BEGIN; UPDATE t SET v = v + 1 WHERE $rows");
    $one->send("BEGIN; UPDATE t SET v = next(v) WHERE $rows; COMMIT; SELECT DISTINCT v FROM t WHERE $rows");
    $postgres->wait_locked($pid_one);
    $two->ask('COMMIT');
    is($one->receive, "4\n", 'a statement that has waited for another large one rechecks all its rows');
};

subtest 'further locks, for all but bulk writes' => sub {
    my $take    = 'SELECT id FROM t ORDER BY id LIMIT 100 FOR UPDATE SKIP LOCKED';
    my $permits = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 25442";
    is(join('', map { $_->ask("BEGIN; SELECT min(id), max(id) FROM ($take) AS taken") } $one, $two), "1|100\n101|200\n",
       'two workers take batches that do not overlap');
    $_->ask('ROLLBACK') for $one, $two;
    is($one->ask("BEGIN; INSERT INTO jobs SELECT g, 0 FROM generate_series(1, 300) g $_; $permits; ROLLBACK"), "0\n", "a bulk INSERT takes none $_")
        for '', 'ON CONFLICT DO NOTHING';
    $one->ask('BEGIN; INSERT INTO jobs SELECT g, 0 FROM generate_series(1, 300) g; UPDATE t SET v = v WHERE id = 7');
    like($two->ask('SELECT id FROM t WHERE id = 7 FOR UPDATE NOWAIT'), qr/ERROR:  55P03/, 'a statement after it keeps its lock');
    my ($all, $kept, $taken) = split /\n/, $one->ask("SELECT count(*) FROM (TABLE t FOR UPDATE) AS locked; $locks; $permits");
    is($all, 2000, 'a locking clause returns all rows');
    ok($kept > 128 && $kept <= 64 * (1 + $taken) + 32 && $kept < $all, "and keeps a bounded number of locks: $kept");
    is($one->ask("ROLLBACK; $permits"), "0\n", 'the allowance ends with the transaction');
};

subtest 'rechecks in a join with batched lookups' => sub {
    my $join = 'UPDATE t SET v = t.v + o.id FROM t AS o WHERE o.id = t.id + 1000 AND t.id IN (1, 2, 3) RETURNING t.v';
    like($one->ask("EXPLAIN $join"), qr/Cairn Lookahead/, 'the plan');
    $two->ask('BEGIN; UPDATE t SET v = 0 WHERE id IN (1, 2, 3)');
    $one->send($join);
    $postgres->wait_locked($pid_one);
    $two->ask('COMMIT');
    is($one->receive, "1001\n1002\n1003\n", 'each row is computed from its new version');
};

subtest 'a large UPDATE beside a busy row' => sub {
    $postgres->value('CREATE TABLE stop ()');
    $two->send(<<'SQL');
DO $$ BEGIN
    WHILE NOT EXISTS (TABLE stop) LOOP
        UPDATE t SET v = v WHERE id = 997;
        PERFORM pg_sleep(0.002);
        COMMIT;
    END LOOP;
END $$
SQL
    $postgres->wait_blocked($pid_two);
    is($postgres->value('WITH changed AS (UPDATE t SET v = v + 1 RETURNING 1) SELECT count(*) FROM changed'), 2000, 'is not starved');
    $postgres->value('INSERT INTO stop DEFAULT VALUES');
    like($two->receive, qr/^$|ERROR:  40001/, 'the busy session fails at worst with a conflict');
};

# The command line takes no row locks. Set BUSY_ROWS for a longer run.
subtest 'a large UPDATE beside a busy row of a client without locks' => sub {
    my $rows = $ENV{BUSY_ROWS} // 20_000;
    is($postgres->value(<<"SQL"), '', "$rows rows");
CREATE FOREIGN TABLE big (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 'big/', format 'json');
INSERT INTO big SELECT g, 0 FROM generate_series(1, $rows) g;
SQL
    my ($updates, $changes) = (0, 0);
    for my $statement ('UPDATE big SET v = v + 1', 'BEGIN; UPDATE big SET v = v + 1; COMMIT') {
        $one->send("$statement; SET application_name = 'done " . ++$updates . "'");
        do {
            my $old = ($cluster->cairn(qw(--timeout 60s get big/997)))[1];
            my $txn = encode_json({ if => [ { key => 'big/997', value => $old } ],
                then => [ { key => 'big/997', value => $old =~ s/(\d+)/$1 + 1/er } ] });
            $changes += ($cluster->cairn(qw(--timeout 60s txn), { input => $txn }))[0] eq '0';
            select undef, undef, undef, 0.1;
        } until $two->ask("SELECT application_name FROM pg_stat_activity WHERE pid = $pid_one") eq "done $updates\n";
        is($one->receive, '', "is not starved: $statement");
        is($postgres->value("SELECT id, v FROM big WHERE v <> $updates"), '997|' . ($updates + $changes), 'and no change is lost');
    }
};

subtest 'TPC-B' => sub {
    is($postgres->value('\i pgext/tpcb.sql'), '', 'scale 1');
    my (undef, $out, $err) = run_command([qw(pgbench -n -c 8 -t 25)], timeout => 120);
    like($out, qr/actually processed: 200\/200/, 'no transaction fails') or diag $err;
    is($postgres->value('SELECT *, (SELECT count(*) FROM pgbench_history) FROM balanced'), 't|200', 'the sums are equal');
};

subtest 'Django and SQLAlchemy' => sub {
    my (undef, $out, $err) = run_command(['/usr/bin/python3', '-B', 't/lib/orm_threads.py'], timeout => 120);
    my @lines = split /\n/, $out;
    is(scalar @lines, 5, 'five ways to increment a row') or diag $err;
    like($_, qr/^\w+ 60 \[\]$/, 'no failure and no lost update: ' . (split)[0]) for @lines;
};

is($postgres->value(<<'SQL'), '', 'a job queue');
CREATE SEQUENCE handed_out;    -- counts a job also if its transaction fails
CREATE TABLE done (id int, worker int);
CREATE FUNCTION work() RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    job int;
BEGIN
    SELECT id INTO job FROM jobs WHERE runs = 0 ORDER BY id LIMIT 1 FOR UPDATE SKIP LOCKED;
    IF FOUND THEN
        UPDATE jobs SET runs = runs + 1 WHERE id = job;
        INSERT INTO done VALUES (job, pg_backend_pid());
        PERFORM nextval('handed_out');
        PERFORM pg_advisory_xact_lock_shared(1) WHERE job > 80;    -- until the node is dead
    END IF;
    RETURN job IS NOT NULL;
END $$;
CREATE PROCEDURE worker() LANGUAGE plpgsql AS $$ BEGIN
    WHILE work() LOOP COMMIT; END LOOP;
END $$;
SQL

# Each worker holds a job when the node dies. That loses the node's locks.
subtest 'a job queue while a node is killed' => sub {
    my $jobs = 120;
    is($postgres->value("INSERT INTO jobs SELECT g, 0 FROM generate_series(1, $jobs) g"),
       '', 'jobs');
    $one->ask('SELECT pg_advisory_lock(1)');
    my @workers = map { $postgres->session->send('CALL worker()') } 1 .. 8;
    wait_until('all workers to hold a job', sub { $one->ask('SELECT count(*) FROM pg_locks WHERE objsubid = 1 AND NOT granted') == @workers });
    $cluster->kill9($cluster->primary_of('jobs/81'));
    $one->ask('SELECT pg_advisory_unlock(1)');

    # A statement whose snapshot was on that node fails before it has a job. A write to it can have an unknown outcome.
    my @errors;
    for my $worker (@workers) {
        for (my $text = $worker->receive; $text ne ''; $text = $worker->ask('CALL worker()')) {
            push @errors, $text;
            die "the workers keep failing: $text" if @errors > 100;
        }
        $worker->close;
    }
    my $unknown = grep { /ERROR:  08007/ } @errors;
    my $lost    = grep { /ERROR:  40001.*A row lock was lost/s } @errors;
    is(join('', grep { !/ERROR:  (72000|08007|40001.*A row lock was lost)/s } @errors), '', 'no worker meets a changed row');
    ok($lost + $unknown >= 1 && $lost <= @workers, "a lost lock fails only the transaction that held it: $lost");
    is($one->ask('SELECT runs, count(*) FROM jobs GROUP BY runs'), "1|$jobs\n", 'each job has run once');
    is($one->ask('SELECT count(*) - count(DISTINCT id), count(DISTINCT worker) > 1 FROM done'), "0|t\n", 'by one of several workers');
    cmp_ok($one->ask('SELECT count(*) FROM done'), '>=', $jobs - $unknown, 'which knows that it has');
    cmp_ok($one->ask('SELECT last_value FROM handed_out'), '<=', $jobs + $unknown + $lost, 'and only a failed job is handed out again');
};

$_->close for $one, $two;
done_testing;
