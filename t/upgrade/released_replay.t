#!/usr/bin/perl
# Shows that an old log entry has the same result as in the release that wrote it. In the recorded
# data, n1 has the release's result in its store, and n2 and n3 must compute theirs from the log.
# The logs have an entry for each rule in src/store that depends on an entry's own feature level.
#
# Tier: short
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::HistoryAdmin qw(total);
use Released qw(check_same recording releases_with slurp);

Released::take_ports();    # may start this test again

my @groups = 0 .. 16;

for my $name (@ARGV ? @ARGV : releases_with('replay')) {
    my $release = recording($name);
    my $cluster = Released::open_folder($release, 'replay', qw(--flush-idle-ms 50));
    Released::wait_open($cluster);
    my ($released, @replayed) = @{ Released::flushed_replicas($cluster, [ $cluster->nodes ], \@groups) };
    for my $digest (qw(records sessions)) {
        my @differing = grep {
            my $group = $_;
            grep { $_->{$group}{$digest} ne $released->{$group}{$digest} } @replayed;
        } @groups;
        is("@differing", '', "$name: the replicas have the same digests of their $digest");
    }
    is(total($cluster, 'digests_differed') + total($cluster, 'images_received'), 0,
        "$name: no replica needed a repair for that");
    check_same(Released::digest($cluster), slurp("$release/replay.keys"), "$name: every key is as it was");
    $cluster->destroy;
}
done_testing;
