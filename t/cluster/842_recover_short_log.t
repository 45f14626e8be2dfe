#!/usr/bin/perl
# Shows how `cairnd recover` ranks a replica whose log ends before its store's applied index: above
# a stale survivor, and below one with later writes. The recovered cluster takes writes, restarts,
# and has all keys on each node, even on one whose directory is older than its last start.
#
# Tier: slow
use strict;
use warnings;
use File::Path qw(remove_tree);
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::HistoryAdmin qw(json_of must);
use Cairn::Short qw(must_run);

my $cluster = Cairn::Cluster->new(nodes => 5, timeout => '60s', args => [qw(--partitions 1 --replicas 5)]);

sub copy {
    my ($from, $to) = map { $cluster->folder . "/$_" } @_;
    remove_tree($to);
    must_run([ qw(cp -a), $from, $to ]);
}

sub count_keys { return must($cluster, @_, qw(scan k/)) =~ tr/\n// }

# Recovers from saved directories, whose names begin with their node's number.
sub is_recovered {
    my ($keys, @saved) = @_;
    my @nodes = map {/^(\d)/} @saved;
    copy($saved[$_], "n$nodes[$_]") for 0 .. $#saved;
    my @folders = map { $cluster->folder($_) } @nodes;
    must_run([ bin('cairnd'), qw(recover --accept-loss), @folders ]);
    for my $start (qw(first second)) {
        $cluster->start($_) for @nodes;
        is(count_keys(), $keys++, "@saved: the $start start has all keys") or die "keys are lost\n";
        wait_until('the recovery to end', sub { !grep { -e "$_/salvage" } @folders }, 60);
        wait_until('the new replicas', sub { must($cluster, 'status') !~ /to move/ }, 60);
        $cluster->wait_caught_up($_) for @nodes;
        must($cluster, qw(put --ack all), "k/$start", 'v');
        $cluster->kill9($_) for @nodes;
    }
    must_run([ bin('cairnd'), qw(recover --accept-loss), $folders[-1] ]);
    $cluster->start($nodes[-1]);
    is(count_keys(), $keys, "and so has n$nodes[-1] alone");
    $cluster->kill9($nodes[-1]);
}

$cluster->wait_settled;
must($cluster, qw(put --ack all k/early v));
$cluster->kill9(1);
copy('n1/log', 'old-log');
copy('n1',     '1-rolled-back');

# The stale node knows later terms than that log.
for (1, 2) {
    $cluster->kill9($_) for 2 .. 5;
    $cluster->start($_) for 2 .. 5;
    must($cluster, qw(put k/early v));
}
$cluster->wait_caught_up(3);
$cluster->kill9(3);
copy('n3', '3-stale');
$cluster->start(1, qw(--flush-idle-ms 100));
must($cluster, 'put', "k/$_", 'v') for 1 .. 19;
my $index = json_of($cluster, qw(put k/20 v))->{version};
wait_until('the flush', sub {
    my ($own) = grep { $_->{name} eq 'n1' } $cluster->statuses;
    return grep { $_->{group} == 1 && $_->{flushed_index} >= $index } @{ $own->{groups} };
});
$cluster->kill9(1);
must($cluster, qw(put k/late v));
$cluster->kill9($_) for 2, 4, 5;
copy('n2', '2-ahead');

# A start makes it durable that the log restarts after the applied index.
copy('old-log', 'n1/log');
copy('n1',      '1-short');
$cluster->start(1);
wait_until('n1 to answer', sub { ($cluster->cairn(qw(--consistency stale get k/20)))[0] eq '0' });
$cluster->stop(1);
like($cluster->log_text(1), qr/part=1 the store has applied .* entries were lost/, 'the log of n1 is short');
copy('n1', '1-started');

is_recovered(21, qw(1-short 3-stale));
is_recovered(21, qw(1-started 3-stale));
is_recovered(22, qw(3-stale 2-ahead 1-short));
is_recovered(22, qw(2-ahead 1-rolled-back));

done_testing;
