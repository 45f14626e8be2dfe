#!/usr/bin/perl
# Shows that a slice of a damaged chunk file is never returned, whether the damage is before, in or
# after the slice. A single node fails the read, and with three nodes another replica answers.
# t/unit/client/test_content_slices.c has the damage that a node does not notice.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Slices qw($MIB $VALUE);

my $AT = 500_000;

sub prepare {
    my $cluster = Cairn::Cluster->new(@_, timeout => '60s', args => [qw(--partitions 1 --flush-idle-ms 100)]);
    must($cluster, qw(put v -), { input => $VALUE });
    for my $data (map { $cluster->folder($_) } $cluster->nodes) {
        wait_until('the flush', sub { (() = glob "$data/store/chunks/*/*") >= 12 && !(() = glob "$data/log/*.chunk") }, 60);
    }
    return $cluster;
}

# Changes a byte of the value in a node's chunk file.
sub damage {
    my ($data, $chunk, $offset) = @_;
    for my $path (glob "$data/store/chunks/*/*") {
        open my $file, '+<:raw', $path or die "$path: $!";
        read $file, my $head, 8192;
        my $start = index $head, substr($VALUE, $chunk * $MIB, 512);
        next if $start < 0;
        seek $file, $start + $offset, 0;
        print $file substr($VALUE, $chunk * $MIB + $offset, 1) ^ "\1";
        close $file or die "$path: $!";
        return;
    }
    die "no file has chunk $chunk";
}

sub get_slice {
    my ($cluster, $chunk) = @_;
    my $from = $chunk * $MIB + $AT;
    return join '|', $cluster->cairn(qw(get v --range), "$from-" . ($from + 99));
}
sub intact { return '0|' . substr($VALUE, $_[0] * $MIB + $AT, 100) . '|' }

my @offsets = (5000, $AT + 10, $MIB - 1);
my $single  = prepare(standalone => 1);
for my $chunk (0 .. 2) {
    is(get_slice($single, $chunk), intact($chunk), "chunk $chunk is readable");
    damage($single->folder(1), $chunk, $offsets[$chunk]);
    like(get_slice($single, $chunk), qr/\A[1-9]\d*\|\|.*(damaged|corrupt)/i, "but not with damage at $offsets[$chunk]");
}

my $cluster = prepare(nodes => 3);
$cluster->wait_settled;
my $primary = $cluster->primary_of('v');
damage($cluster->folder($primary), $_, $offsets[$_]) for 0 .. 2;
wait_until('a read to meet the damage', sub {
    get_slice($cluster, $_) eq intact($_) or die "a wrong slice of chunk $_" for 1, 0, 2;
    return $cluster->log_text($primary) =~ /read failed/;
}, 60);
pass('another replica answers for a damaged one');
done_testing;
