#!/usr/bin/perl
# Shows that a node reads only the slice of a chunk file that it sends, and never returns a damaged
# one. A single node fails the read. With three nodes, another replica answers, and the damaged one is
# repaired. A chunk that 0.6.0 has stored lacks the sums of its parts. It is read whole, so damage
# anywhere in it counts.
# t/unit/client/test_content_slices.c has the damage that a node does not notice.
#
# Tier: short
use strict;
use warnings;
use FindBin;
use lib "$FindBin::Bin/../released";
use Test::More;
use List::Util qw(sum);
use Cairn::Cluster qw(wait_until);
use Cairn::Damage qw(flip);
use Cairn::HistoryAdmin qw(must);
use Cairn::Slices qw($MIB $VALUE);
use Cairn::Upgrade qw(counters_of);
use Released qw(recording);

Released::take_ports();    # may start this test again

my $AT = 500_000;

sub prepare {
    my (@nodes) = @_;
    my $cluster = Cairn::Cluster->new(@nodes, timeout => '60s',
        args => [qw(--partitions 1 --flush-idle-ms 100)]);
    must($cluster, qw(put v -), { input => $VALUE });
    for my $data (map { $cluster->folder($_) } $cluster->nodes) {
        wait_until('the flush', sub { (() = glob "$data/store/chunks/*/*") >= 12 && !(() = glob "$data/log/*.chunk") }, 60);
    }
    return $cluster;
}

# Changes a byte of the value in a node's chunk file, and returns its path.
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
        return $path;
    }
    die "no file has chunk $chunk";
}

sub get_slice {
    my ($cluster, $chunk) = @_;
    my $from = $chunk * $MIB + $AT;
    return join '|', $cluster->cairn(qw(get v --range), "$from-" . ($from + 99));
}
sub intact { return '0|' . substr($VALUE, $_[0] * $MIB + $AT, 100) . '|' }

sub read_bytes { return counters_of(@_)->{store_chunk_read_bytes} }

my @offsets = (5000, $MIB - 1, $AT + 10);    # before, after and in the slice
my $single  = prepare(standalone => 1);
is(get_slice($single, $_), intact($_), "chunk $_ is readable") for 0 .. 2;
my ($bytes, $each) = (read_bytes($single, 1), 16 << 10);
ok($bytes >= 3 * $each && $bytes < 30 * $each, "the node has read $bytes bytes");    # a stall repeats reads
damage($single->folder(1), $_, $offsets[$_]) for 0 .. 2;
is(get_slice($single, $_), intact($_), "damage at $offsets[$_] does not matter") for 0, 1;
like(get_slice($single, 2), qr/\A[1-9]\d*\|\|.*(damaged|corrupt)/i, "damage at $offsets[2] fails the read");

my $cluster = prepare(nodes => 3);
$cluster->wait_settled;
my $primary = $cluster->primary_of('v');
my $damaged = damage($cluster->folder($primary), 0, $AT + 10);
wait_until('a read to meet the damage', sub {
    get_slice($cluster, 0) eq intact(0) or die 'a wrong slice';
    return $cluster->log_text($primary) =~ /read failed/;
}, 60);
pass('another replica answers for a damaged one');
wait_until('the repair', sub {
    return !-e $damaged && counters_of($cluster, $primary)->{store_chunk_file_bytes} == length $VALUE;
}, 120);
pass('the damaged file is replaced');
$_->destroy for $single, $cluster;

# The value's first bytes are read, and the middle of each chunk file is damaged on all nodes.
my $recorded = Released::open_folder(recording('0.6.0'), 'clean');
Released::wait_open($recorded);
my @get = qw(--timeout 10s get tree/large --range 0-5);
is(must($recorded, @get), 'a line', 'a slice of a chunk without sums is readable');
cmp_ok(sum(map { read_bytes($recorded, $_) } $recorded->nodes), '>=', $MIB, 'the node has read the whole chunk');
flip($_, int((-s) / 2)) for map { glob $recorded->folder($_) . '/store/chunks/*/*' } $recorded->nodes;
like(join('|', $recorded->cairn(@get)), qr/\A[1-9]\d*\|\|/, 'damage outside the slice fails the read');
$recorded->destroy;
done_testing;
