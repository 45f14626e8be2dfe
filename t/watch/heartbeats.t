#!/usr/bin/perl
# Shows that a quiet watch on a busy cluster can resume, over HTTP and gRPC, and that an outdated
# token is called too old while a node is down. The checks are in t/lib/watch/quiet_watches.py.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Python;
use Cairn::Api;

my $api = Cairn::Api->new(args => [qw(--partitions 4 --watch-bytes 64KiB)]);
$api->converse([ 't/lib/watch/quiet_watches.py', $api->addresses ],
    stop_first => sub { is($api->cluster->stop(1), 0, 'the first node stops') });
done_testing;
