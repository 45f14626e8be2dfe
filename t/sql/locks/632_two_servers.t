#!/usr/bin/perl
# Shows that row locks hold between two PostgreSQL servers: deadlocks, large numbers of
# locks, failures, and applications that run without retries. 633_isolation_two_servers.t compares
# interleavings with local tables, as does 636_lock_waits.t. CAIRN_JOBS sets the length of the job queue.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Cairn::Timing qw(timing_ok);
use Test::More;
use Time::HiRes qw(time);

# A node that a busy machine stalls must not count as failed, because a failover may lose locks.
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --election-timeout-ms 3000)]);
my @servers = map { Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'") } 1, 2;
my ($near, $far) = @servers;
my $tpcb = do { local (@ARGV, $/) = 'pgext/tpcb.sql'; <> };
$tpcb =~ s/, 0, '' FROM/, 0, NULL FROM/;    # loads faster without the filler
is($_->select->value(($_ == $near ? $tpcb : $tpcb =~ s/^INSERT.*//mgr) . <<'SQL'), '', 'tables') for @servers;
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 't/', format 'json');
CREATE FOREIGN TABLE jobs (id int OPTIONS (key '1') NOT NULL) SERVER cairn OPTIONS (prefix 'jobs/', format 'json');
CREATE TABLE ran (id int);
SQL
my ($one, $three, $two) = map { $_->select->session } $near, $near, $far;
$_->ask("SET deadlock_timeout = '50ms'") for $one, $two, $three;
$one->ask('INSERT INTO t SELECT g, 0 FROM generate_series(1, 1500) g');

sub lock_row { return "SELECT id FROM t WHERE id = $_[0] FOR " . ($_[1] // 'UPDATE') }

# Starts four clients on each server. The returned function waits for them and checks the result.
sub start_bench {
    my (@options) = @_;
    my @runs = map {
        $_->select;
        open my $run, '-|', "timeout 300 pgbench -n -c 4 @options 2>&1" or die "pgbench: $!";
        $run
    } @servers;
    return sub {
        for my $run (@runs) {
            my $out = join '', <$run>;
            ok(close($run) && $out =~ /failed transactions: 0 /, 'no transaction fails') or diag $out;
            note $out =~ /^(tps = \S+)/m;
        }
    };
}

subtest 'a deadlock that includes a local wait' => sub {
    $one->ask('BEGIN; LOCK ran');
    $two->ask('BEGIN; ' . lock_row(2));
    $three->ask('BEGIN; ' . lock_row(3));
    $three->send('LOCK ran; ROLLBACK');
    $one->send(lock_row(2) . '; ROLLBACK');
    $two->send(lock_row(3) . '; ROLLBACK');
    is(scalar(grep { $_->receive =~ /40P01/ } $one, $two, $three), 1, 'has one victim');
};

subtest 'more locks than the local table takes' => sub {
    is($one->ask('BEGIN; SELECT count(*) FROM (TABLE t FOR UPDATE) AS locked'), "1500\n", 'all rows are locked');
    is($_->ask('TABLE t FOR UPDATE SKIP LOCKED'), '', 'and none is free') for $two, $three;
    is($one->ask('COMMIT'), '', 'the holder commits');
};

subtest 'a job queue' => sub {
    my $jobs = $ENV{CAIRN_JOBS} // 400;
    my $file = "$near->{folder}/job.sql";
    $one->ask("INSERT INTO jobs SELECT generate_series(1, $jobs)");
    open my $script, '>', $file or die "$file: $!";
    print $script <<'SQL';
BEGIN;
SELECT id FROM jobs LIMIT 1 FOR UPDATE SKIP LOCKED \gset
INSERT INTO ran VALUES (:id);
DELETE FROM jobs WHERE id = :id;
COMMIT;
SQL
    close $script;
    start_bench('-f', $file, '-t', $jobs / 8)->();
    is_deeply([sort { $a <=> $b } map { split /\n/, $_->ask('TABLE ran') } $one, $two], [1 .. $jobs], 'each job ran once');
};

subtest 'TPC-B during a planned restart and the rebalance after it' => sub {
    my $node = $cluster->primary_of('bench/branches/1');
    my $finish = start_bench('-T', 6);
    wait_until('the first commit', sub { $three->ask('SELECT count(*) > 0 FROM pgbench_history') eq "t\n" });
    $one->ask('BEGIN; SELECT FROM t WHERE id <= 50 FOR UPDATE');
    $cluster->stop($node);
    is($two->ask('SELECT id FROM t WHERE id <= 50 FOR UPDATE SKIP LOCKED'), '', 'the locks have moved');
    $cluster->start($node);
    $cluster->wait_settled;
    is($one->ask('COMMIT'), '', 'and their idle holder commits');
    $finish->();
    is($two->ask('TABLE balanced'), "t\n", 'the sums agree');
};

subtest 'TPC-B while a new node takes partitions' => sub {
    my $finish = start_bench('-T', 4);
    $one->ask('BEGIN; SELECT FROM t WHERE id <= 50 FOR UPDATE');
    $cluster->join_node(4);
    my $asked = 0;
    wait_until('a locked row to move', sub { $cluster->primary_of('t/' . (1 + $asked++ % 50)) == 4 }, 40);
    $cluster->wait_settled;
    is($two->ask('SELECT id FROM t WHERE id <= 50 FOR UPDATE SKIP LOCKED'), '', 'the locks have moved');
    is($one->ask('COMMIT'), '', 'and their idle holder commits');
    $finish->();
};

subtest 'a failover loses locks, and COMMIT notices' => sub {
    $cluster->wait_settled;    # a primary that moves takes the lock with it
    is($one->ask('BEGIN; ' . lock_row(100) . '; UPDATE t SET v = 7 WHERE id = 100'), "100\n", 'a transaction holds a lock');
    $cluster->kill9($cluster->primary_of('t/100'));
    is($two->ask(lock_row(100)), "100\n", 'another transaction gets the lock');
    like($one->ask('COMMIT'), qr/40001.*A row lock was lost/s, 'the first one fails');
    is($two->ask('SELECT v FROM t WHERE id = 100'), "0\n", 'and has applied nothing');
};

subtest 'a killed backend' => sub {
    my ($pid) = $one->ask('BEGIN; SELECT pg_backend_pid(); ' . lock_row(101)) =~ /^(\d+)/;
    kill 'KILL', $pid;
    my $start = time;
    is($two->ask(lock_row(101)), "101\n", 'frees its locks');
    timing_ok(time - $start, '<', 1, 'within a second');
};
done_testing;
