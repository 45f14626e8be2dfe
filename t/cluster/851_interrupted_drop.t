#!/usr/bin/perl
# Shows that a node frees the space of its removed replicas even if it is killed right after a
# drain: before its log has recorded their end, or before its store has deleted them.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must json_of);

my $KEYS  = 60;
my $VALUE = 'x' x 100_000;

sub n4   { return (grep { $_->{name} eq 'n4' } @{ json_of($_[0], 'status')->{nodes} })[0] }
sub used { return n4($_[0])->{counters}{store_used_bytes} // 'Inf' }

for my $fault ([ disk_delay => 0.5 ], [ store_hangs => 1 ]) {
    my ($kind, $amount) = @$fault;
    my $cluster = Cairn::Cluster->new(nodes => 4, shims => 1, timeout => '60s', args => [qw(--partitions 8)]);
    $cluster->wait_settled;
    must($cluster, 'put', "key/$_", $VALUE) for 1 .. $KEYS;
    wait_until('a flush', sub {
        used($cluster) > 1_000_000 && !grep { $_->{flushed_index} < $_->{last_index} } @{ n4($cluster)->{groups} };
    }, 60);

    must($cluster, qw(node drain --no-wait n4));
    $cluster->$kind(4, $amount);
    wait_until('the drain', sub { !@{ n4($cluster)->{groups} // [1] } }, 120);
    $cluster->kill9(4);
    $cluster->$kind(4, 0);
    $cluster->start(4);

    ok(eval { wait_until('the space', sub { used($cluster) < 500_000 }, 60) } // 0, "$kind: the next start frees the space")
        or diag explain n4($cluster);
    unlike($cluster->log_text(4), qr/damaged/, "$kind: and finds no damage");
    is(scalar(grep { /\t(.*)/ && $1 eq $VALUE } split /\n/, must($cluster, qw(scan key/))), $KEYS, "$kind: all keys remain");
}
done_testing;
