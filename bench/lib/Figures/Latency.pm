# The parts of bench/figures that measure the tail latency of puts at a fixed rate: on a new
# cluster, and while replicas move.
package Figures::Latency;
use strict;
use warnings;
use utf8;
use JSON::PP qw(decode_json);
use Bench::Process qw(settle);
use Cairn::Cluster qw(wait_until);
use Figures::Common qw(balanced_cairn median output_of previous_cairn progress);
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

# Returns the latencies of a calm period, and those of the period of moves that follows it.
sub calm_and_moving {
    my ($run, $system, $measure, @flags) = @_;
    settle([$system], scratch => $run->{scratch}, at_most => 8, quiet => 1);
    my @calm = $measure->();
    output_of($run, @{ $system->{cairn} }, qw(node drain --no-wait), @flags, 'n4');
    my @moving = $measure->();
    my $has_lasted = is_moving($run, $system);
    wait_until('the moves to end', sub { !is_moving($run, $system) }, 120);
    return { calm => \@calm, moving => \@moving, has_lasted => $has_lasted };
}

sub median_columns {
    my @rounds = @_;
    return map { my $column = $_; number(median(map { $_->[$column] } @rounds)) } keys @COLUMNS;
}

sub rows_of_moves {
    my ($name, @rounds) = @_;
    my @ratios = sort { $a <=> $b } map { $_->{moving}[1] / $_->{calm}[1] } @rounds;
    my $lasted = grep { $_->{has_lasted} } @rounds;
    return (['calm', '', median_columns(map { $_->{calm} } @rounds), '', ''],
        [$name, "$lasted of " . @rounds, median_columns(map { $_->{moving} } @rounds),
            number(median(@ratios)), join '–', map { number($_) } @ratios[ 0, -1 ]]);
}

sub moves {
    my ($run) = @_;
    my ($rate, $seconds) = (2000, $run->{smoke} ? 1 : 5);
    my $values = { keys => $run->{smoke} ? 1000 : 100_000, size => 1000 };
    my $system = balanced_cairn($run, 'Cairn', nodes => 4);
    $system->{preload}->(@$values{qw(keys size)});
    my $measure = sub { put_latencies($system, $values, $seconds, $rate) };
    my (@drains, @fills);
    for (1 .. $run->{rounds}) {
        push @drains, calm_and_moving($run, $system, $measure);
        push @fills,  calm_and_moving($run, $system, $measure, '--undo');
    }
    kill KILL => @{ $system->{pids} };
    return paragraph('Four nodes with', number($values->{keys}), 'values of',
        number($values->{size}), 'bytes take', number($rate),
        "puts a second. Each period lasts $seconds s. Medians of $run->{rounds} rounds.")
        . table(2, ['Period', 'Moves lasted to its end', @COLUMNS, 'p99 ÷ calm', 'Range of rounds'],
            rows_of_moves('n4 is drained', @drains), rows_of_moves('n4 is filled', @fills));
}

1;
