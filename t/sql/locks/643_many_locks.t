#!/usr/bin/perl
# Shows that locking never stops silently. A load passes the 1,048,576 locks after which it leaves new
# keys to its COMMIT. An UPDATE locks more rows than that, and a request beyond the limit of the node
# fails.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;

my $LIMIT = 1 << 20;
my $ROWS  = $LIMIT + 1000;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
my @servers = map { Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s', write_bytes_max '1GB'") } 1, 2;
is($_->select->value(<<'SQL'), '', 'table') for @servers;
CREATE FOREIGN TABLE t (id int OPTIONS (key '1') NOT NULL, v int) SERVER cairn OPTIONS (prefix 't/', format 'json');
SQL
my ($large, $watcher, $other) = map { $_->select->session } @servers[0, 0, 1];
my $pid = $large->ask('SELECT pg_backend_pid()') + 0;
$other->ask('INSERT INTO t VALUES (0)');

# Waits until the large session meets the condition, and returns its state.
sub await_large {
    my ($condition) = @_;
    return wait_until($condition, sub { sleep 1; $watcher->ask("SELECT state FROM pg_stat_activity WHERE pid = $pid AND ($condition)") }, 900);
}

# Like `ask`, for a statement that may take minutes.
sub run_large {
    my ($sql) = @_;
    my $step = $large->{mark} + 1;
    $large->send("/* step $step */ $sql");
    await_large("query ~ 'step $step ' AND state <> 'active'");
    note sprintf '%d s: %s', time - $^T, $sql;
    return $large->receive;
}

sub is_locked { return $other->ask("SELECT id FROM t WHERE id = $_[0] FOR UPDATE NOWAIT") =~ /55P03/ }

subtest 'a load' => sub {
    $large->ask('BEGIN');
    like(run_large("INSERT INTO t SELECT generate_series(1, $ROWS)"), qr/NOTICE:.*does not lock further new keys/, 'reports the limit');
    like($other->ask("BEGIN; SET LOCAL lock_timeout = '50ms'; INSERT INTO t VALUES ($LIMIT); ROLLBACK"), qr/55P03/,
         'has locked the keys up to it');
    $large->ask('SELECT FROM t WHERE id = 0 FOR UPDATE');
    ok(is_locked(0), 'and still locks existing rows');

    is($other->ask("BEGIN; INSERT INTO t VALUES ($ROWS)"), '', 'another transaction takes a key beyond the limit');
    $large->send('COMMIT');
    is(await_large("state = 'idle' OR wait_event = 'tuple'"), "active\n", 'COMMIT waits for it');
    $other->ask('ROLLBACK');
    await_large("state = 'idle'");
    is($large->receive, '', 'and succeeds, atomically, once that key is free');
    is($other->ask('SELECT count(*) FROM t WHERE id > 0'), "$ROWS\n", 'with all rows');
};

subtest 'an UPDATE' => sub {
    my @samples = (1 .. 30, 9970 .. 9999, $ROWS - 30 .. $ROWS);    # early and late, by number and by key
    $large->ask('BEGIN');
    is(run_large('UPDATE t SET v = 1'), '', 'has no limit of its own');
    is_deeply([grep { !is_locked($_) } @samples], [], 'and has locked its rows');
    $large->ask('SAVEPOINT s');
    like(run_large('DELETE FROM t'), qr/ERROR:  54000/, 'a second lock on each row is more than the node holds');
    $large->ask('ROLLBACK TO s');
    is_deeply([grep { !is_locked($_) } @samples], [], 'the first locks remain');

    # A client gives up a connection after three seconds without an answer.
    $cluster->pause(1);
    $large->send('SELECT v FROM t WHERE id = -1');
    sleep 5;
    $cluster->resume(1);
    is($large->receive, '', 'the holder outlasts a stall of the node');
    sleep 2;    # the node looks for expired locks once a second
    is(run_large('COMMIT'), '', 'and commits, because nobody has taken its locks');
    is($other->ask("SELECT v FROM t WHERE id = $ROWS FOR UPDATE"), "1\n", 'and releases them');
};
$_->close for $large, $watcher, $other;
done_testing;
