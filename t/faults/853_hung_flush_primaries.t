#!/usr/bin/perl
# Shows that a node whose flush hangs keeps no primary while the other two can serve.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(bin wait_until);
use Cairn::Json qw(decode_json);
use Cairn::Short qw(must_run);

my @SMALL = qw(--memory-bytes 512MiB);
my $KEYS  = 1800;    # of 100 KiB each, which is more than a small node applies without a flush
my $cluster;

sub cairn {
    return must_run([ bin('cairn'), '--endpoints', $cluster->endpoints, qw(--timeout 60s), @_ ], timeout => 200);
}

sub store {
    my ($prefix, $size) = @_;
    cairn(qw(bench --preload --read-share 1 --warmup 0 --duration 1ms --clients 1),
        '--keys', $KEYS, '--prefix', $prefix, '--value-size', $size);
}

sub count_keys { return cairn(qw(scan --keys-only), $_[0]) =~ tr/\n// }
sub primaries  { return scalar grep { $_->{role} eq 'leader' } @{ decode_json($cluster->node_status($_[0]))->{groups} } }

sub start_cluster {
    my (@options_of_n1) = @_;
    $cluster = Cairn::Cluster->new(start => 0, shims => 1, args => [qw(--partitions 16)]);
    $cluster->start(1, @options_of_n1);
    $cluster->start($_) for 2, 3;
    $cluster->wait_ready;
    $cluster->wait_settled;
}

sub check_handover {
    wait_until('n1 to find its flush slow', sub { $cluster->log_text(1) =~ /event=flush_slow/ }, 90);
    wait_until('n1 to lead nothing', sub { primaries(1) == 0 }, 60);
    store('new/', 10);
    is(count_keys($_), $KEYS, "$_ has all its keys while the flush hangs") for 'old/', 'new/';
    $cluster->destroy;
}

subtest 'a new primary that cannot apply its log' => sub {
    start_cluster(qw(--memory-bytes 4GiB --flush-bytes 768MiB --flush-idle-ms 1h));
    store('old/', '100KiB');
    $cluster->wait_caught_up(1);
    $cluster->kill9($_) for $cluster->nodes;

    # Alone, n1 does not learn what is committed, so it has nothing to flush yet.
    $cluster->start(1, @SMALL);
    $cluster->node_status(1);    # waits until the store is open
    $cluster->store_hangs(1, 1);
    $cluster->start($_) for 2, 3;
    check_handover();
};

subtest 'another node has a slow disk' => sub {
    start_cluster(@SMALL);
    $cluster->disk_delay(2, 0.1);
    wait_until('n2 to find its disk slow', sub { cairn(qw(put probe 1)); $cluster->log_text(2) =~ /event=disk_slow/ }, 90);
    $cluster->store_hangs(1, 1);
    store('old/', '100KiB');
    check_handover();
};

subtest 'the overlay is full before the log, on a node with ample memory' => sub {
    start_cluster(qw(--memory-bytes 4GiB --flush-bytes 32MiB --overlay-bytes 96MiB));
    $cluster->store_hangs(1, 1);
    store('old/', '100KiB');
    check_handover();
};

done_testing;
