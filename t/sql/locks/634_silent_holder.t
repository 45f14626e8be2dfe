#!/usr/bin/perl
# Shows that a node tells an idle holder of row locks from one whose machine is dead. The test drops
# the packets of one backend, in a network namespace of its own. CAIRN_IDLE_SECONDS makes the other
# holder idle for longer.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Cairn::Cluster qw(run_command);
use Cairn::Network;
use Cairn::Postgres;
use Cairn::Timing qw(timing_ok);
use Test::More;
use Time::HiRes qw(time);

Cairn::Network->unshare_or_skip;
# A node that a busy machine stalls must not count as failed, because a failover may lose locks.
my $network = Cairn::Network->new(3);
my $cluster = Cairn::Cluster->new(nodes => 3, network => $network, args => [qw(--insecure --partitions 16 --election-timeout-ms 3000)]);
my ($near, $far) = map { Cairn::Postgres->new(endpoints => $cluster->endpoints, options => "timeout '60s', commit_timeout '60s'") } 1, 2;
my ($idle, $dead, $other) = map { $_->select->session } $near, $near, $far;

sub lock_row { return "SELECT key FROM kv WHERE key = '$_[0]' FOR UPDATE" }

$cluster->wait_settled;
$other->ask("INSERT INTO kv VALUES ('idle', ''), ('dead', '')");
$idle->ask('BEGIN; ' . lock_row('idle'));
my ($pid) = $dead->ask('BEGIN; SELECT pg_backend_pid(); ' . lock_row('dead')) =~ /^(\d+)/;
my @ports = (run_command([qw(ss -Htnp)]))[1] =~ /^.*?:(\d+) .*pid=$pid,/mg;
Cairn::Network::ip(qw(rule add sport), $_, 'blackhole') for @ports;
Cairn::Network::ip(qw(route flush cache));
my $start = time;

like($other->ask(lock_row('dead') . ' NOWAIT'), qr/55P03/, 'a silent holder has its lock at first');
is($other->ask(lock_row('dead')), "dead\n", 'and loses it');
timing_ok(time - $start, '<', 15, 'within 15 seconds');
Cairn::Network::ip(qw(rule del sport), $_, 'blackhole') for @ports;
like($dead->ask('COMMIT'), qr/40001/, 'if it returns, it cannot commit');

sleep($ENV{CAIRN_IDLE_SECONDS} // 0);
like($other->ask(lock_row('idle') . ' NOWAIT'), qr/55P03/, 'an idle holder keeps its lock');
is($idle->ask('COMMIT'), '', 'and commits');
done_testing;
