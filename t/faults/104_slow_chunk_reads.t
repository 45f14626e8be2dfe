#!/usr/bin/perl
# Shows that a node serves other requests while its disk hangs in the read of a chunk file
# (src/store/fetch/store_fetch.h), and that the reader only waits.
#
# Tier: short
use strict;
use warnings;
use Test::More;
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Upgrade qw(counters_of);

my $node = Cairn::Cluster->new(standalone => 1, shims => 1,
    args => [qw(--partitions 16 --flush-idle-ms 100)]);
my $value = join '', map { chr($_) x (1 << 20) } 1 .. 9;

must($node, qw(put large -), { input => $value });
wait_until('the flush', sub {
    my $counters = counters_of($node, 1);
    return $counters->{store_chunk_file_bytes} == length $value && !$counters->{store_overlay_bytes};
});

my $fetches = counters_of($node, 1)->{store_fetches};
$node->shim(1, chunk_read => 600e6);
open my $reader, '-|', ($ENV{BUILD} // 'build') . '/bin/cairn', '--endpoints', $node->endpoints,
    qw(--timeout 120s get large) or die "cannot start cairn get: $!";
wait_until('a thread to read', sub { counters_of($node, 1)->{store_fetches} > $fetches });

must($node, qw(put small 1));
like(must($node, qw(get small)), qr/^1$/, 'the node writes and reads other keys meanwhile');
vec(my $readable = '', fileno $reader, 1) = 1;
is(scalar select($readable, undef, undef, 0), 0, 'the reader is still waiting');

$node->shim(1, chunk_read => 0);
ok(join('', <$reader>) eq $value, 'it gets the value when the disk answers');
ok(close $reader, 'and succeeds');

done_testing;
