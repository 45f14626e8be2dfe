#!/usr/bin/perl
# Shows that the transactions that a release has left prepared are settled whole. One was committed,
# and the other never decided. make_prepared in t/released/Situations.pm describes the four nodes.
#
# Tier: short
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use Cairn::HistoryAdmin qw(fails must);
use Released qw(recording releases_with slurp);

Released::take_ports();    # may start this test again

# Without n2 and n4, the prepared part has no majority, so its home must keep the decision. n1 has
# that in its store, and n3 computes it from the log.
sub check_decision {
    my ($name, $cluster) = @_;
    $cluster->start($_) for 1, 3;
    $cluster->wait_log($_, qr/event=log_open/) for 1, 3;
    my ($first, $third) = map { Released::replicas_of($cluster, $_) } 1, 3;
    my @groups = grep { $_ != 0 && $third->{$_} } sort keys %$first;
    ($first, $third) = @{ Released::flushed_replicas($cluster, [ 1, 3 ], \@groups) };
    is(join(' ', grep { $first->{$_}{sessions} ne $third->{$_}{sessions} } @groups), '',
        "$name: a replayed decision is the same as a stored one");
}

for my $name (@ARGV ? @ARGV : releases_with('prepared')) {
    my $release  = recording($name);
    my $expected = slurp("$release/prepared.keys");
    my @keys     = $expected =~ /^(\S+)/mg;
    my $cluster  = Released::unpack_folder($release, 'prepared', qw(--flush-idle-ms 50));
    check_decision($name, $cluster);
    $cluster->start($_) for 2, 4;
    Released::wait_open($cluster);
    is(join('', map { "$_\t" . must($cluster, 'get', $_) . "\n" } @keys), $expected,
        "$name: the decided transaction is committed, and the other aborted");
    is(scalar(() = must($cluster, qw(scan rows/)) =~ /\told$/mg), 198, 'no other key has changed');
    is(fails($cluster, qw(--timeout 30s txn), { input => join '', map {"put $_ new\n"} @keys }), '',
        'and no key stays locked');
    $cluster->destroy;
}
done_testing;
