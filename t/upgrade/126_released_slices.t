#!/usr/bin/perl
# Shows that ranges of a large value are right with every mix of this build and the latest release
# as the client, the node that forwards, and the node that has the chunk. Only slices travel. Each
# partition has one replica, and the clients cannot reach node 2.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin run_command);
use Cairn::HistoryAdmin qw(must);
use Cairn::Network;
use Cairn::Slices qw($MIB $VALUE costs);
use Cairn::Upgrade qw(counters_of released_build);

Cairn::Network->unshare_or_skip;
my $released = released_build();
my @starts   = map { $_ * $MIB - 50 } 1, 3, 5, 7, 9, 11;    # together in all chunks
my $parts    = join '', map { substr $VALUE, $_, 100 } @starts;

sub program { return $_[0] eq 'new' ? bin($_[1]) : "$released/bin/$_[1]" }

sub get_parts {
    my ($cluster, $build) = @_;
    my @get = (program($build, 'cairn'), '--endpoints', $cluster->address(1), qw(--timeout 60s get v --range));
    return join '', map { (run_command([ @get, "$_-" . ($_ + 99) ]))[1] } @starts;
}

sub start {
    my ($builds, %options) = @_;
    my $cluster = Cairn::Cluster->new(%options, start => 0, timeout => '60s');
    for my $n ($cluster->nodes) {
        $cluster->program($n, program($builds->[ $n - 1 ], 'cairnd'));
        $cluster->start($n);
    }
    $cluster->wait_ready;
    must($cluster, qw(put v -), { input => $VALUE });
    return $cluster;
}

my $network = Cairn::Network->new(2);
my @hide    = (qw(iif lo to 10.77.2.2 ipproto tcp unreachable));
for my $builds ([qw(new new)], [qw(new old)], [qw(old new)]) {
    my $cluster = start($builds, nodes => 2, network => $network,
        args => [qw(--insecure --replicas 1 --partitions 8 --reserve-bytes 1MiB)]);
    system(qw(ip rule add), @hide) == 0 or die 'ip rule add';
    my $before = counters_of($cluster, 1)->{requests_forwarded};
    ok(get_parts($cluster, $_) eq $parts, "client $_, nodes @$builds") for qw(new old);
    cmp_ok(counters_of($cluster, 1)->{requests_forwarded}, '>', $before, 'gets were forwarded');
    costs($cluster->pid($_), 0.5, "node $_ sends slices", $parts, sub { get_parts($cluster, 'new') }) for 1, 2;
    system(qw(ip rule del), @hide) == 0 or die 'ip rule del';
    $cluster->destroy;
}
done_testing;
