#!/usr/bin/perl
# Shows that a drain that a release has begun is finished. Its nodes were killed when the first
# replicas had left n4, and others were waiting for their replica snapshots.
#
# Tier: short
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(fails json_of);
use Released qw(check_same recording releases_with slurp);

Released::take_ports();    # may start this test again

sub is_drained {
    my ($cluster) = @_;
    my @places = map { join ' ', sort map { $_->{node} } @{ $_->{replicas} } }
        @{ json_of($cluster, qw(partition list)) };
    return !grep({ $_ ne 'n1 n2 n3' } @places) && !%{ Released::replicas_of($cluster, 4) };
}

for my $name (@ARGV ? @ARGV : releases_with('moving')) {
    my $release = recording($name);
    my $cluster = Released::open_folder($release, 'moving');
    Released::wait_open($cluster);
    ok(wait_until('the drain', sub { is_drained($cluster) }, 120), "$name: all replicas leave n4");
    $cluster->kill9($_) for 4, 1;
    check_same(Released::digest($cluster), slurp("$release/moving.keys"), 'two of the others have every key');
    is(fails($cluster, qw(--timeout 60s put new value)), '', 'and take a write');
    $cluster->destroy;
}
done_testing;
