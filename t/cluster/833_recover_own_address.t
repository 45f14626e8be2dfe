#!/usr/bin/perl
# Shows that a recovered node checks its keys although it has users, no TLS, and no loopback address.
# No client may send a token to such a node. The node runs in a network namespace of its own.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command bin);
use Cairn::HistoryAdmin qw(must);
use Cairn::Network;

Cairn::Network->unshare_or_skip;
my $cluster = Cairn::Cluster->new(
    standalone => 1,
    network    => Cairn::Network->new(1),
    args       => [qw(--partitions 16 --insecure)]);
must($cluster, qw(user add root --admin --keep-open));
$cluster->stop(1);
is((run_command([ bin('cairnd'), 'recover', '--accept-loss', $cluster->folder(1) ]))[0],
    0, 'recovered');
$cluster->start(1);
$cluster->wait_log(1, qr/event=references_checked|the check of references failed.*token/);
like($cluster->log_text(1), qr/event=references_checked/, 'the node has checked its keys');
done_testing;
