#!/usr/bin/perl
# Shows that an idle holder keeps its row locks after the planned restart of their node, for longer
# than the 12 seconds for which the next primary protects them by itself. CAIRN_IDLE_SECONDS makes
# it idle for longer still.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster;
use Cairn::Postgres;
use Cairn::Timing qw(timing_ok);
use Test::More;
use Time::HiRes qw(sleep time);

# A node that a busy machine stalls must not count as failed, because a failover may lose locks.
my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16 --election-timeout-ms 3000)]);
$cluster->wait_settled;
my $node = $cluster->primary_of('row');

# The holders' server is given only that node.
my @servers = map { Cairn::Postgres->new(endpoints => $_, options => "timeout '60s', commit_timeout '60s'") }
    (split /,/, $cluster->endpoints)[$node - 1], $cluster->endpoints;
my ($first, $second, $other) = map { $_->select->session } @servers[0, 0, 1];
$other->ask("INSERT INTO kv VALUES ('row', '')");
my $lock = "SELECT key FROM kv WHERE key = 'row' FOR";
$first->ask("BEGIN; $lock SHARE");
my ($pid) = $second->ask("BEGIN; SELECT pg_backend_pid(); $lock KEY SHARE") =~ /^(\d+)/;

$cluster->stop($node);
my $stopped = time;
$cluster->start($node);
$cluster->wait_settled;
sleep 0.1 while time < $stopped + ($ENV{CAIRN_IDLE_SECONDS} // 14);
like($other->ask("$lock NO KEY UPDATE NOWAIT"), qr/55P03/, 'the lock still excludes others');
is($first->ask('COMMIT'), '', 'its holder commits');
is($other->ask("$lock NO KEY UPDATE"), "row\n", 'and releases it');

like($other->ask("$lock UPDATE NOWAIT"), qr/55P03/, 'the second holder has its lock too');
kill 'KILL', $pid;
my $killed = time;
is($other->ask("$lock UPDATE"), "row\n", 'until its backend is killed');
timing_ok(time - $killed, '<', 1, 'which frees it within a second');
done_testing;
