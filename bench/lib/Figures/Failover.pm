# The failover part of bench/figures: runs t/faults/260_failover.t for a fixed time and collects the time
# that it reports for each kill.
package Figures::Failover;
use strict;
use warnings;
use Cwd qw(abs_path);
use POSIX qw(ceil);
use Time::HiRes qw(sleep time);
use Bench::Process qw(spawn stop_children);
use Figures::Common qw(progress);
use Figures::Results qw(paragraph table);

sub times_in {
    my ($log) = @_;
    open my $file, '<', $log or return;
    return map { /^# kill \d+ .*last_ms (\d+)\b.*\n/ ? $1 : () } <$file>;
}

sub measure {
    my ($run) = @_;
    my ($scratch, $log) = ($run->{scratch}, "$run->{scratch}/failover.log");

    # The test expects the nodes and its own client in one build directory.
    symlink(abs_path("$run->{programs}/bin"), "$scratch/bin")
        && symlink(abs_path("$run->{build}/t"), "$scratch/t")
        or die "cannot create links in $scratch: $!\n";
    my $pid = spawn($log, { BUILD => $scratch, KILLS => 1_000_000 },
        $^X, '-It/lib', 't/faults/260_failover.t');

    # Stop right after a kill has been reported. Stopping at the deadline itself would tend to
    # discard a slow failover.
    my $deadline = time + ($run->{smoke} ? 8 : 120);
    my @times;
    while (1) {
        sleep 0.1;
        die "t/faults/260_failover.t failed; see $log\n" if Bench::Process::reap($pid);
        my @all = times_in($log);
        next if @all == @times;
        @times = @all;
        progress(sprintf 'kill %d: %d ms without a primary', scalar @times, $times[-1]);
        last if time > $deadline;
    }
    stop_children($pid);

    my @sorted = sort { $a <=> $b } @times;
    return paragraph('Time from `kill -9` of one of three nodes until all partitions that it led',
        'have acknowledged a write again, with default timeouts.')
        . table(0, ['Kills', 'Minimum, ms', 'Median, ms', 'p90, ms', 'Maximum, ms'],
            [scalar @sorted, $sorted[0], map { $sorted[ ceil($_ * @sorted) - 1 ] } 0.5, 0.9, 1]);
}

1;
