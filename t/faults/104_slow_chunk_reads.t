#!/usr/bin/perl
# Shows that a node with a slow disk leaves its event loop free for a while after each read of a
# chunk file (O7 in src/request/share/outflow.h). Several reads in a row would delay its heartbeats
# beyond the election timeout. The pauses give a lower bound on the time, which load cannot break.
#
# Tier: gate
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(clock_gettime CLOCK_MONOTONIC);
use Cairn::Cluster qw(wait_until);
use Cairn::HistoryAdmin qw(must);
use Cairn::Upgrade qw(counters_of);

my ($CHUNKS, $READ_S) = (9, 0.2);
my $node = Cairn::Cluster->new(standalone => 1, shims => 1,
    args => [qw(--partitions 16 --flush-idle-ms 100)]);
my $value = join '', map { chr($_) x (1 << 20) } 1 .. $CHUNKS;

# Returns the output of a command that reads every chunk.
sub reads_with_pauses {
    my (@command) = @_;
    my $began = clock_gettime(CLOCK_MONOTONIC);
    my $out   = must($node, @command);
    cmp_ok(clock_gettime(CLOCK_MONOTONIC) - $began, '>=', ($CHUNKS + ($CHUNKS - 1) / 4) * $READ_S,
        "the node pauses between the reads of `cairn @command`");
    return $out;
}

must($node, qw(put large -), { input => $value });
wait_until('the flush', sub {
    my $counters = counters_of($node, 1);
    return $counters->{store_chunk_file_bytes} == length $value && !$counters->{store_overlay_bytes};
});
$node->shim(1, chunk_read => $READ_S * 1e6);
ok(reads_with_pauses(qw(get large)) eq $value, 'and returns the value');
reads_with_pauses('check');

done_testing;
