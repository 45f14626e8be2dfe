#!/usr/bin/perl
# Shows that the clients of all releases work with fewer than 16 partitions. Nodes before 0.4.0 can
# neither found such a cluster nor join it. Nor can a node with --feature-level-max 14. Clients
# before 0.4.0 do not know the limit on a transaction's keys, so the nodes enforce it.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command);
use Cairn::HistoryAdmin qw(must);
use Cairn::Upgrade qw(released_build releases);

my @releases = releases();
my %bin      = map { $_ => released_build($_) . '/bin' } @releases;
my @options  = (keeps_partitions => 'released nodes need 16', args => [qw(--reserve-bytes 1MiB)]);

for my $partitions (1, 2) {
    my $cluster = Cairn::Cluster->new(@options, standalone => 1, start => 0);
    $cluster->start(1, '--partitions', $partitions);
    $cluster->wait_ready;
    for my $release (@releases) {
        my @cairn = ("$bin{$release}/cairn", qw(--timeout 30s --endpoints), $cluster->endpoints);
        my @keys  = map {"$release/$_"} 'a' .. 'h';
        run_command([ @cairn, 'put', $_, $_ ]) for @keys;
        is(join(' ', map { must($cluster, 'get', $_) } @keys), "@keys",
            "$release writes to $partitions partitions");
        is((run_command([ @cairn, 'ls', "$release/" ]))[1], join('', map {"$_\n"} @keys),
            'and lists them');
    }
    my ($exit, undef, $error) = run_command(
        [ "$bin{'0.3.0'}/cairn", qw(--timeout 4m --endpoints), $cluster->endpoints, 'txn' ],
        input => join('', map {"put n/$_ x\n"} 0 .. 400_000 * $partitions), timeout => 300);
    like("$exit $error", qr/^[1-9].*limit/, 'over 400,000 keys in a partition are refused');
    is(must($cluster, qw(ls n/)), '', 'and none is written or locked');
    next if $partitions == 1;
    $cluster->program(2, "$bin{'0.3.0'}/cairnd");
    $cluster->join_node(2);
    is($cluster->reap(2, 60), 1, 'a node of 0.3.0 cannot join');
    like($cluster->log_text(2), qr/supports feature level 14, but the cluster uses/, 'and says why');
}

for my $case ([ '0.3.0', "$bin{'0.3.0'}/cairnd" ], [ 'a cap', undef, qw(--feature-level-max 14) ]) {
    my ($name, $program, @cap) = @$case;
    my $cluster = Cairn::Cluster->new(@options, nodes => 2, start => 0);
    $cluster->program(2, $program);
    $cluster->start(2, @cap);
    $cluster->start(1, qw(--partitions 8));    # the founder
    is(scalar eval { $cluster->reap(1, 60) }, 1, "no such cluster is formed with $name");
    like($cluster->log_text(1), qr/need feature level 15, but n2 supports only 14/,
        'the founder says why');
}

done_testing;
