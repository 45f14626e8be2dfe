#!/usr/bin/perl
# Shows that a crash of all nodes does not lift a quota, even while the control group has no
# majority and no store has the list of quotas.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster      qw(wait_until);
use Cairn::HistoryAdmin qw(counter fails must);

my $cluster = Cairn::Cluster->new(args => [qw(--partitions 16 --flush-idle-ms 1h)]);
must($cluster, 'put', "full/$_", 'x' x 900) for 1, 2;
must($cluster, qw(quota set full/ --bytes 1KiB));
wait_until("n$_ to know the state", sub { counter($cluster, $_, 'quotas_exceeded') == 1 }, 60)
    for $cluster->nodes;
$cluster->kill9($_) for $cluster->nodes;

$cluster->start(1);
is(counter($cluster, 1, 'quotas_exceeded'), 1, 'a node knows the exceeded quota without its peers');
$cluster->start(2);
like(fails($cluster, qw(--timeout 60s put full/3 x)), qr/ERR_QUOTA/, 'and the first write is refused');
done_testing;
