#!/usr/bin/perl
# Shows that a planned stop of a node hands over more row locks than a connection's buffers hold.
# CAIRN_LOCKS sets their number, up to 1,048,576.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(wait_until);
use Cairn::Postgres;
use Test::More;

my $count = $ENV{CAIRN_LOCKS} // 500_000;

# A node that a busy machine stalls must not count as failed, because a failover may lose locks.
my $cluster  = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --election-timeout-ms 10000)]);
my $postgres = Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'");
my ($holder, $other) = ($postgres->session, $postgres->session);
my $pid = $holder->ask('SELECT pg_backend_pid()') + 0;
$cluster->wait_settled;

# Returns the keys that another transaction can insert, among the last ones that the holder has locked.
sub free_keys {
    return grep { $other->ask("BEGIN; SET LOCAL lock_timeout = '1ms'; INSERT INTO kv VALUES ('$_', ''); ROLLBACK") !~ /55P03/ }
        $count - 99 .. $count;
}

$holder->send("BEGIN; INSERT INTO kv SELECT generate_series(1, $count), ''");
my $is_done = "SELECT 1 FROM pg_stat_activity WHERE pid = $pid AND query ~ 'INSERT' AND state <> 'active'";
wait_until('the locks', sub { sleep 1; $other->ask($is_done) }, 900);
is($holder->receive, '', "a transaction locks $count new keys");
is($cluster->stop(1), 0, 'a node stops');
is(join(' ', free_keys()), '', 'the keys are still locked');
$holder->ask('ROLLBACK');
is($other->ask("BEGIN; INSERT INTO kv SELECT generate_series($count - 99, $count), ''; COMMIT"), '', 'until the transaction ends');
$_->close for $holder, $other;
done_testing;
