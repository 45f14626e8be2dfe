# The parts of bench/figures that measure the tail latency of puts at a fixed rate: on a new
# cluster, and while replicas move.
package Figures::Latency;
use strict;
use warnings;
use utf8;
use JSON::PP qw(decode_json);
use Bench::Process qw(settle);
use Cairn::Cluster qw(wait_until);
use Figures::Common qw(balanced_cairn output_of previous_cairn progress);
use Figures::Results qw(number paragraph table);

my @COLUMNS = ('p50, ms', 'p99, ms', 'p99.9, ms', 'Longest, ms');

# Returns the latencies that @COLUMNS names.
sub put_latencies {
    my ($system, $values, $seconds, $rate) = @_;
    my $found = $system->{load}->({ %$values, clients => 50, pipeline => 1 }, $seconds, $rate, 0.2);
    die "$system->{name}: puts failed, or none was answered\n" if $found->{errors} || !$found->{ops};
    my @ms = map { $_ / 1000 } @{ $found->{latency_us} }{qw(p50 p99 p999 max)};
    progress("$system->{name}: p99 " . number($ms[1]) . ' ms');
    return @ms;
}

# At this rate the log begins a new segment about every eight seconds.
sub new_cluster {
    my ($run) = @_;
    my ($rate, $seconds) = (1000, $run->{smoke} ? 1 : 20);
    my @rows;
    for (['This release', \&balanced_cairn], ['Previous', \&previous_cairn]) {
        my ($name, $start) = @$_;
        my $system = $start->($run);
        settle([$system], scratch => $run->{scratch}, at_most => 3, quiet => 1);
        my @ms = put_latencies($system, { keys => 100_000, size => 256 }, $seconds, $rate);
        kill KILL => @{ $system->{pids} };
        push @rows, [$name, map { number($_) } @ms, $ms[1] / $ms[0]];
    }
    return paragraph('Three new nodes take', number($rate), "puts a second for $seconds s.")
        . table(1, ['Release', @COLUMNS, 'p99 ÷ p50'], @rows);
}

sub is_moving {
    my ($run, $system) = @_;
    my $list = decode_json(output_of($run, @{ $system->{cairn} }, qw(partition list -o json)));
    return scalar grep { $_->{group} && @{ $_->{replicas} } != 3 } @$list;
}

sub moves {
    my ($run) = @_;
    my ($rate, $seconds) = (2000, $run->{smoke} ? 1 : 6);
    my $values = { keys => $run->{smoke} ? 1000 : 100_000, size => 1000 };
    my $system = balanced_cairn($run, 'Cairn', nodes => 4);
    $system->{preload}->(@$values{qw(keys size)});
    my @rows;
    for (['n4 is drained'], ['n4 is filled', '--undo']) {
        my ($name, @flags) = @$_;
        settle([$system], scratch => $run->{scratch}, at_most => 4, quiet => 1);
        my @calm = put_latencies($system, $values, $seconds, $rate);
        output_of($run, @{ $system->{cairn} }, qw(node drain --no-wait), @flags, 'n4');
        my @ms = put_latencies($system, $values, $seconds, $rate);
        push @rows, ['calm', '', (map { number($_) } @calm), ''],
            [$name, is_moving($run, $system) ? 'yes' : 'no', map { number($_) } @ms, $ms[1] / $calm[1]];
        wait_until('the moves to end', sub { !is_moving($run, $system) }, 120);
    }
    kill KILL => @{ $system->{pids} };
    return paragraph('Four nodes with', number($values->{keys}), 'values of',
        number($values->{size}), 'bytes take', number($rate),
        "puts a second. Each period lasts $seconds s.")
        . table(2, ['Period', 'Moves lasted to its end', @COLUMNS, 'p99 ÷ calm'], @rows);
}

1;
