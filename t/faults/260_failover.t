#!/usr/bin/perl
# Shows how long partitions are without a primary after kill -9 of the node that led them, at default timeouts: t/lib/failover.c kills a
# node under load and takes the time until a put to each of its partitions was acknowledged again, the slowest counts; then the node
# starts again, and when all primaries are back the next one dies. p99 must be within a second.
#
# KILLS=300 (make kills) measures properly; the short run here shows that nothing is far off: its bound is for the median (make check-timing).
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(run_command wait_until bin);
use Cairn::Timing qw(timing_ok);

my $kills = $ENV{KILLS} // 12;
my $keys = 2048;    # 16 a partition: that one has none of them is out of the question
my $program = ($ENV{BUILD} // 'build') . '/t/failover';
my $cluster = Cairn::Cluster->new(nodes => 3);
my ($started, @times) = (time);

sub quantile {
    my ($part) = @_;
    my @sorted = sort { $a <=> $b } @times;
    my $at = int($part * @sorted + 0.999999) - 1;
    return $sorted[$at < 0 ? 0 : $at];
}

for my $round (1 .. $kills) {
    $cluster->wait_settled;
    sleep 0.1 while time < $started + 0.7;    # until then, a node that has started votes for nobody
    my $victim = 1 + $round % 3;
    my ($exit, $out, $err) = run_command([$program, $cluster->endpoints, "n$victim", $cluster->pid($victim), $keys], timeout => 100);
    if ($exit ne '0' || $out !~ /last_ms (\d+)/) {
        fail("kill $round of n$victim: $exit $out $err");
        last;
    }
    push @times, $1;
    diag "kill $round n$victim $out" if $ENV{KILLS};
    $cluster->reap($victim);
    $cluster->start($victim);
    $cluster->wait_back($victim);
    $started = time;
}
is(scalar(@times), $kills, "$kills kills, and after each every partition took writes again");
my ($p50, $p90, $p99, $max) = map { quantile($_) } 0.5, 0.9, 0.99, 1;
my $line = sprintf 'without a primary after kill -9: kills=%d p50=%d ms p90=%d ms p99=%d ms max=%d ms', scalar @times, $p50, $p90, $p99, $max;
if ($ENV{KILLS}) {
    cmp_ok($p99, '<=', 1000, $line);
} else {
    timing_ok($p50, '<=', 69, $line);    # a tenth of what an election timeout costs
    timing_ok($max, '<=', 3000, 'none is far off');
}
diag $line;
done_testing;
