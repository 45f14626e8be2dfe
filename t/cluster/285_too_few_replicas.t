#!/usr/bin/perl
# Shows that no admin request leaves partitions with too few replicas unless it is forced, and that
# `cairn health` and `cairn status` report partitions that have too few.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;
use Cairn::HistoryAdmin qw(coordinator);

my $cluster = Cairn::Cluster->new(nodes => 3, args => [ '--partitions', '16' ]);
$cluster->wait_healthy;
my ($exit, $out, $err);
for my $order ([qw(node drain n1)], [qw(node remove n1)], [qw(topology apply n1=0)]) {
    ($exit, $out, $err) = $cluster->cairn(@$order);
    is($exit, 1, "refused: @$order");
    like($err, qr/would have 2 of 3, and the next failure stops all writes.*--force/, 'and it says why');
}
is(($cluster->cairn(qw(topology apply --force n1=0 n2=0 n3=0)))[0], 2, 'somebody must hold them');
is(($cluster->cairn(qw(topology apply n1=2)))[0], 0, 'n1 has a weight');
($exit, $out, $err) = $cluster->cairn(qw(node drain --force n1));
is($exit, 0, 'one of three is drained by force');
like($err, qr/^forced, although .*would have 2 of 3/, 'which says what that means');
like(($cluster->cairn('status'))[1], qr/^n1 +\S+ +drained .*^16 of 16 partitions have fewer than 3 replicas/ms, 'and so does the status');
($exit, $out) = $cluster->health;
is($exit, 1, 'which is not well');
like($out, qr/^16 of 16 partitions have fewer than 3 replicas, some only 2; wait .*cairn node drain --undo/m, 'and health says why');
is(($cluster->cairn(qw(node drain --undo n1)))[0], 0, 'it comes back');
ok($cluster->wait_healthy, 'and all is well');
like(($cluster->cairn(qw(topology show)))[1], qr/^node n1 .*weight=2$/m, 'it has its weight again');

$cluster->kill9(3);
is(($cluster->cairn(qw(node remove n3)))[0], 0, 'a dead one takes no copy along, and is removed');
($exit, $out) = $cluster->health;
is($exit, 1, 'two nodes are not well');
like($out, qr/a node is missing.*cairn invite/, 'for one is missing');

# The primary of the control group hasn't noticed yet that it is alone.
my $leader = coordinator($cluster);
$cluster->pause(3 - $leader);
($exit, $out, $err) = $cluster->cairn(qw(--timeout 1s topology pause), { timeout => 3 });
isnt($exit, 0, 'what no majority has is not said to hold');
$cluster->resume(3 - $leader);
done_testing;
