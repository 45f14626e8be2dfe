#!/usr/bin/perl
# Shows that a statement reads from one snapshot, and that a whole transaction does under REPEATABLE
# READ. It covers sums during money transfers, the checks of SERIALIZABLE at COMMIT, pg_dump, and a
# load like TPC-B whose four sums must stay equal.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Postgres;
use Cairn::Seed;
use Cairn::Timing qw(timing_ok);
use Test::More;
use Time::HiRes qw(time);

my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints);
sub value { return $postgres->value("SET client_min_messages = error; $_[0]"); }

is(value(<<SQL), '', 'tables');
CREATE FOREIGN TABLE ac (id int OPTIONS (key '1') NOT NULL, v int NOT NULL) SERVER cairn OPTIONS (prefix 'ac/', format 'json');
INSERT INTO ac SELECT g, 100 FROM generate_series(1, 300) g;
SQL

subtest 'sums while money is moved' => sub {
    my $end = time + 4;
    my @movers = map {
        my $pid = fork // die;
        if ($pid == 0) {
            my $session = $postgres->session;
            while (time < $end) {
                my ($from, $to) = map { 1 + int rand 300 } 1, 2;
                $session->ask("BEGIN; UPDATE ac SET v = v - 5 WHERE id = $from; UPDATE ac SET v = v + 5 WHERE id = $to; COMMIT");
            }
            $session->close;
            POSIX::_exit(0);
        }
        $pid;
    } 1, 2;
    my ($session, %seen) = $postgres->session;
    while (time < $end) {
        $seen{ $session->ask($_) }++ for 'SELECT sum(v) FROM ac', 'SELECT sum(v) FROM ac WHERE id = ANY (ARRAY(SELECT generate_series(1, 300)))',
            'SELECT sum(ac.v) FROM generate_series(1, 300) g JOIN ac ON ac.id = g';
    }
    waitpid $_, 0 for @movers;
    is(join(' ', map { s/\n//r } keys %seen), 30000, 'all ' . ($seen{"30000\n"} // 0) . ' are right');
    isnt($session->ask('SELECT count(*) FROM ac WHERE v <> 100'), "0\n", 'and money was moved');
    $session->close;
};

subtest 'REPEATABLE READ' => sub {
    my ($one, $other) = map { $postgres->session } 1, 2;
    $one->ask('BEGIN ISOLATION LEVEL REPEATABLE READ');
    my $before = $one->ask('SELECT v FROM ac WHERE id = 1');
    $other->ask('UPDATE ac SET v = -7 WHERE id IN (1, 2, 3)');
    $other->ask('INSERT INTO ac VALUES (301, 1)');
    is($one->ask('SELECT v FROM ac WHERE id = 1'), $before, 'the same row again');
    is($one->ask('SELECT count(*), count(*) FILTER (WHERE v = -7) FROM ac'), "300|0\n", 'all others of the same moment');
    is($one->ask('UPDATE ac SET v = 5 WHERE id = 7'), '', 'own writes');
    is($one->ask('SELECT v FROM ac WHERE id = 7'), "5\n", 'are seen');
    is($one->ask('COMMIT'), '', 'and committed');
    $one->ask($_) for 'BEGIN ISOLATION LEVEL REPEATABLE READ', 'SELECT v FROM ac WHERE id = 2';
    $other->ask('UPDATE ac SET v = 8 WHERE id = 2');
    like($one->ask('UPDATE ac SET v = v + 1 WHERE id = 2'), qr/ERROR:  40001/, 'the second of two changes fails');
    $_->close for $one, $other;
};

subtest 'SERIALIZABLE' => sub {
    my ($one, $other) = map { $postgres->session } 1, 2;
    value('UPDATE ac SET v = 1 WHERE id IN (11, 12)');
    # Write skew: each session sees that the other's row is on call, and takes its own off call.
    for ([$one, 11, 12], [$other, 12, 11]) {
        my ($session, $own, $others) = @$_;
        $session->ask('BEGIN ISOLATION LEVEL SERIALIZABLE');
        is($session->ask("SELECT v FROM ac WHERE id = $others"), "1\n", 'somebody else is there');
        $session->ask("UPDATE ac SET v = 0 WHERE id = $own");
    }
    is($one->ask('COMMIT'), '', 'so the one may go');
    like($other->ask('COMMIT'), qr/ERROR:  40001/, 'but not both');
    $one->ask('BEGIN ISOLATION LEVEL SERIALIZABLE');
    is($one->ask('SELECT v FROM ac WHERE id = 999'), '', 'a row that is not there');
    $one->ask('UPDATE ac SET v = 3 WHERE id = 20');
    $other->ask('INSERT INTO ac VALUES (999, 1)');
    like($one->ask('COMMIT'), qr/ERROR:  40001/, 'is missed');
    $one->ask('BEGIN ISOLATION LEVEL SERIALIZABLE');
    like($one->ask('SELECT count(*) FROM ac'), qr/^302$/, 'a range can be read');
    $one->ask($_) for 'ROLLBACK', 'BEGIN ISOLATION LEVEL SERIALIZABLE, READ ONLY';
    like($one->ask('SELECT count(*) FROM ac'), qr/^302$/, 'also in a READ ONLY transaction');
    $_->close for $one, $other;
};

my ($exit, $dump, $why) = run_command(['pg_dump', '--include-foreign-data=cairn', '-t', 'ac'], timeout => 60);
is($exit, 0, 'pg_dump reads foreign data') or diag $why;
is(scalar(() = $dump =~ /^\d+\t-?\d+$/mg), 302, 'all rows of it');

subtest 'a dump with columns that the cluster sets' => sub {
    my @dump = (qw(pg_dump -a --include-foreign-data=cairn -t dumped));
    is(value(<<SQL), '', 'a table');
CREATE FOREIGN TABLE dumped (key text COLLATE "C" NOT NULL, value text, version bigint, modified_at timestamptz) SERVER cairn OPTIONS (prefix 'dumped/');
INSERT INTO dumped (key, value) SELECT g, 'v' || g FROM generate_series(1, 20) g;
SQL
    my $rows = 'SELECT string_agg(concat(key, value), $$ $$ ORDER BY key) FROM dumped';
    my ($before, $text) = (value($rows), (run_command([@dump], timeout => 60))[1]);
    value('DELETE FROM dumped');
    like(($postgres->run($text))[2], qr/column "version" .* is read-only.*on_read_only/s, 'is refused, and says why');
    value("ALTER SERVER cairn OPTIONS (ADD on_read_only 'ignore')");
    is(($postgres->run($text))[2], '', 'is restored with the option');
    is(value($rows), $before, 'as it was');
};

subtest 'a TPC-B-like load' => sub {
    is(value(<<SQL), '', 'tables');
CREATE FOREIGN TABLE accounts (aid int OPTIONS (key '1') NOT NULL, abalance int) SERVER cairn OPTIONS (prefix 'tpcb/a/', format 'json');
CREATE FOREIGN TABLE tellers (tid int OPTIONS (key '1') NOT NULL, tbalance int) SERVER cairn OPTIONS (prefix 'tpcb/t/', format 'json');
CREATE FOREIGN TABLE branches (bid int OPTIONS (key '1') NOT NULL, bbalance int) SERVER cairn OPTIONS (prefix 'tpcb/b/', format 'json');
CREATE FOREIGN TABLE history (id uuid OPTIONS (key '1') NOT NULL DEFAULT gen_random_uuid(), delta int) SERVER cairn OPTIONS (prefix 'tpcb/h/', format 'json');
INSERT INTO accounts SELECT g, 0 FROM generate_series(1, 1000) g;
INSERT INTO tellers SELECT g, 0 FROM generate_series(1, 10) g;
INSERT INTO branches SELECT g, 0 FROM generate_series(1, 4) g;
SQL
    my ($code, $out, $err) = $postgres->bench(<<'SQL', '-c', 4, '-T', 5, '--max-tries=100');
\set aid random(1, 1000)
\set tid random(1, 10)
\set bid random(1, 4)
\set delta random(-5000, 5000)
BEGIN;
UPDATE accounts SET abalance = abalance + :delta WHERE aid = :aid;
SELECT abalance FROM accounts WHERE aid = :aid;
UPDATE tellers SET tbalance = tbalance + :delta WHERE tid = :tid;
UPDATE branches SET bbalance = bbalance + :delta WHERE bid = :bid;
INSERT INTO history (delta) VALUES (:delta);
END;
SQL
    is($code, 0, 'pgbench') or diag $out, $err;
    my ($done) = $out =~ /actually processed: (\d+)/;
    my ($count, @sums) = split /\|/, value('SELECT (SELECT count(*) FROM history), (SELECT sum(abalance) FROM accounts), (SELECT sum(tbalance) FROM tellers), (SELECT sum(bbalance) FROM branches), (SELECT sum(delta) FROM history)');
    is($count, $done, "$done transactions, each once");
    is(join(' ', @sums), join(' ', ($sums[0]) x 4), 'and four equal sums');
};
subtest 'a node dies that holds a part of the snapshot' => sub {
    $cluster->wait_settled;    # only primaries hold parts
    my $session = $postgres->session;
    $session->ask('BEGIN ISOLATION LEVEL REPEATABLE READ');
    like($session->ask('SELECT count(*) FROM ac'), qr/^\d+$/, 'it is read from');
    $cluster->kill9($cluster->primary_of('ac/1'));
    my $began = time;
    like($session->ask('SELECT count(*) FROM ac'), qr/ERROR:  40001/, 'the transaction is to be repeated');
    timing_ok(time - $began, '<', 4, 'which is said soon');
    $session->ask('ROLLBACK');
    like($session->ask('SELECT count(*) FROM ac'), qr/^\d+$/, 'and then works');
    $session->close;
};
done_testing;
