#!/usr/bin/perl
# Shows that `cairn watch` does not take the time of its own --exec command for an outage.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::Short qw(cairn);
use Cairn::Standby;

my $cluster = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 2)]);

# The command outlasts the 5 seconds after which the watch warns. A mark follows 10 seconds after
# the last token, so the watch has been idle meanwhile.
my $watch = Cairn::Standby->start($cluster, qw(-o jsonl watch app/ --exec), 'sleep 6');
$watch->wait_for(qr/"ready"/);
cairn(qw(put app/a 1));
$watch->wait_for(qr/"mark"/);
unlike($watch->output, qr/unreachable/, 'a slow command causes no warning');

kill 'STOP', $cluster->pid(1);
ok(eval { $watch->wait_for(qr/the cluster is unreachable/) }, 'an outage does');
kill 'CONT', $cluster->pid(1);
done_testing;
