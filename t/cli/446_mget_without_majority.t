#!/usr/bin/perl
# Shows that `mget --snapshot` reports the outage when its reads time out. It does not go on to wait
# for a read snapshot, which needs the same partitions.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster;

my $cluster = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
$cluster->wait_settled;
$cluster->kill9($_) for 2, 3;

# The remaining node is the primary of only some of these keys.
my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 2s mget --snapshot), map {"k$_"} 1 .. 64);
is("$exit $out", '5 ', 'it fails');
unlike($err, qr/snapshot/, 'and does not blame a read snapshot');
note $err;

done_testing;
