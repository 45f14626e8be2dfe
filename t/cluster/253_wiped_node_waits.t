#!/usr/bin/perl
# Shows that a first node which loses its data and keeps --standalone accepts no write before the
# other members have had time to call it, if other machines can reach its address.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Path     qw(remove_tree);
use Time::HiRes    qw(time);
use Cairn::Cluster qw(bin run_command);
use Cairn::Network;

Cairn::Network->unshare_or_skip;
my $network = Cairn::Network->new(2);
my $cluster = Cairn::Cluster->new(standalone => 1, network => $network, timeout => '30s',
    args => [qw(--partitions 16 --insecure)]);
$cluster->join_node(2);
$cluster->wait_log(2, qr/event=filled/, 60);

# The member stays paused, so that the result does not depend on how soon it calls.
$cluster->pause(2);
$cluster->kill9(1);
remove_tree($cluster->folder(1));
my @first = (bin('cairn'), '--endpoints', $cluster->address(1));
my $begin = time;
$cluster->start(1);
$cluster->wait_back(1);
cmp_ok(time - $begin, '>=', 3, 'the new node is not ready for three seconds');

$cluster->kill9(1);
remove_tree($cluster->folder(1));
$begin = time;
$cluster->start(1);
is((run_command([ @first, qw(--timeout 30s put astray yes) ]))[0], 0, 'a write waits');
cmp_ok(time - $begin, '>=', 3, 'for as long');

$cluster->resume(2);
is($cluster->reap(1), 1, 'the node stops when the member calls');
done_testing;
