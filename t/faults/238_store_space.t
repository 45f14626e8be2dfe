#!/usr/bin/perl
# Shows that a store whose space is fragmented, or held by replaced values, stays usable and that
# `cairn health` explains it; and that --map-bytes follows the size of the disk.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(run_command wait_until);

my @small = qw(--partitions 16 --overlay-bytes 4MiB --log-bytes 1MiB --flush-bytes 1MiB --flush-idle-ms 50);

sub counter {
    my ($cluster, $n, $name) = @_;
    return ($cluster->node_status($n) =~ /"$name": *(\d+)/)[0] // die "no $name";
}

sub wait_flushed {
    my ($cluster, $n) = @_;
    $cluster->wait_caught_up($n);
    wait_until("n$n to flush", sub { counter($cluster, $n, 'store_overlay_bytes') < 100_000 });
}

# Writes 24 MB in values of one page, and deletes three of every four.
sub fragment {
    my ($cluster) = @_;
    my @keys = map { sprintf 'k%05d', $_ } 0 .. 5999;
    my ($exit, undef, $err) = $cluster->cairn('mput', { input => join '', map { "$_\t" . 'x' x 3000 . "\n" } @keys });
    is($exit, 0, 'small values are written') or diag $err;
    wait_flushed($cluster, $_) for $cluster->nodes;
    is(($cluster->cairn('del', @keys[ grep { $_ % 4 } 0 .. $#keys ]))[0], 0, 'and most are deleted');
    wait_flushed($cluster, $_) for $cluster->nodes;
}

my $large = 'y' x (18 << 20);

subtest 'a large value that does not fit is refused' => sub {
    my $node = Cairn::Cluster->new(standalone => 1, args => [ @small, qw(--map-bytes 32MiB) ]);
    fragment($node);
    cmp_ok(counter($node, 1, 'store_file_bytes'), '>', 2 * counter($node, 1, 'store_used_bytes'), 'the file is mostly free');
    like(($node->cairn('put', 'large', { input => $large }))[2], qr/ERR_STORE_FULL/, 'the put fails');
    wait_flushed($node, 1);
    is(($node->cairn('put', 'small', 'x' x 3000))[0], 0, 'small writes continue');
    unlike($node->log_text(1), qr/no space for a flush/, 'no flush has failed');
    my ($exit, $out) = $node->cairn('health');
    like("$exit $out", qr/^1 .*store fragmented/s, 'cairn health names the cause');
    is(($node->cairn('compact'))[0], 0, 'the store is compacted');
    like(($node->cairn('health'))[1], qr/^ok/, 'and is no longer fragmented');
};

subtest 'a fragmented follower keeps up' => sub {
    my $cluster = Cairn::Cluster->new(nodes => 3, start => 0, args => \@small);
    $cluster->start($_) for 1, 2;
    $cluster->start(3, qw(--map-bytes 32MiB));
    $cluster->wait_ready;
    fragment($cluster);
    my $inline = join '', map { "large$_\t" . 'y' x (1 << 20) . "\n" } 1 .. 18;    # chunks would be files
    is(($cluster->cairn('mput', { input => $inline }))[0], 0, 'the other nodes have room');
    wait_until('n3 to store it', sub { counter($cluster, 3, 'store_used_bytes') > 23 << 20 && !counter($cluster, 3, 'store_full') });
    like($cluster->log_text(3), qr/event=store_map_grown/, 'n3 has enlarged its map');
};

subtest 'replaced values fill the store' => sub {
    my $node = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16 --map-bytes 24MiB --flush-idle-ms 50)]);
    my $puts = 0;
    $puts++ while $puts < 5 && ($node->cairn('put', 'dump', { input => 'z' x (9 << 20) }))[0] eq '0';
    is($puts, 2, 'two versions fit');
    $node->cairn('del', 'dump');
    my $advice = qr/replaced values hold up to \d+.* MiB.*--keep-replaced/;
    like(($node->cairn('health'))[1], $advice, 'cairn health names --keep-replaced');
    wait_flushed($node, 1);
    $node->stop(1);
    $node->start(1);
    $node->wait_ready;
    like(($node->cairn('health'))[1], $advice, 'also after a restart');
    $node->stop(1);
    $node->start(1, qw(--keep-replaced 100ms));
    $node->wait_ready;
    wait_until('the values to be freed', sub { counter($node, 1, 'store_replaced_bytes') == 0 });
};

subtest 'the default size' => sub {
    my $node = Cairn::Cluster->new(standalone => 1, args => [qw(--partitions 16)]);
    my ($blocks, $block_bytes) = split ' ', (run_command([ qw(stat -f -c), '%b %S', $node->folder ]))[1];
    my $bytes = $blocks * $block_bytes > 64 << 30 ? $blocks * $block_bytes : 64 << 30;
    is(counter($node, 1, 'store_size_bytes'), int($bytes / 10) * 9, 'is that of the disk, and at least 64 GiB');
    $node->stop(1);
    my @cairnd = (Cairn::Cluster::bin('cairnd'), qw(--name n1 --standalone --data), $node->folder(1), '--listen', $node->address(1));
    my ($exit, undef, $err) = run_command([ @cairnd, qw(--map-bytes 1024TiB) ]);
    like("$exit $err", qr/^1 .*cannot reserve .* address space.*lower --map-bytes/s, 'too large a size is explained');
};

done_testing;
