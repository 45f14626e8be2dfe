# The part `stat` of bench/figures: one mount calls stat on a file, while another replaces that
# file's neighbour. It measures what each costs the other.
package Figures::Neighbour;
use strict;
use warnings;
use File::Path qw(make_path);
use List::Util qw(sum);
use POSIX ();
use Time::HiRes qw(sleep time);
use Cairn::Mount qw(write_bytes);
use Figures::Common qw(balanced_cairn in_turn median);
use Figures::Results qw(number paragraph table);

# `pause` is the writer's, in seconds. `reads` is the reader's directory: the writer's, or another.
my @CASES = (
    { name => 'never',                             reads => 'same' },
    { name => 'twice a second',                    reads => 'same',  pause => 0.5 },
    { name => 'every 20 ms',                       reads => 'same',  pause => 0.02 },
    { name => 'every 20 ms, in another directory', reads => 'other', pause => 0.02 },
    { name => 'every 20 ms, without a reader',     pause => 0.02 },
);
my ($WARM_SECONDS, $SECONDS) = (1, 1.5);

# Turns that are closer look like one walk to the reader's mount (fuse/names/prefetch.c).
my $GAP_SECONDS = 1.2;

sub put { write_bytes(@_) eq '1' or die "cannot write $_[0]: $!\n"; return }

# Returns a function that waits for the reader, and returns its mean seconds per call from $from on.
sub start_reader {
    my ($directory, $from, $until) = @_;
    my $pid = open(my $output, '-|') // die "fork: $!\n";
    if ($pid == 0) {
        my $calls = 0;
        stat "$directory/changing";    # so that it is cached, and its change is recalled
        stat "$directory/still" while time < $from;
        my $began = time;
        for (; time < $until; $calls += 100) {
            stat "$directory/still" or POSIX::_exit(1) for 1 .. 100;
        }
        my $seconds = (time - $began) / ($calls || POSIX::_exit(1));
        POSIX::write(1, "$seconds", length $seconds);
        POSIX::_exit(0);
    }
    return sub {
        my $seconds = readline $output;
        close $output or die "the reader failed\n";
        return $seconds;
    };
}

# Returns the mean seconds of a replacement.
sub keep_replacing {
    my ($path, $pause, $until) = @_;
    my @seconds;
    while (time < $until) {
        my $began = time;
        put("$path.tmp", 'new');
        rename "$path.tmp", $path or die "cannot rename $path.tmp: $!\n";
        push @seconds, time - $began;
        sleep $pause;
    }
    return sum(@seconds) / @seconds;
}

sub take_turn {
    my ($case, $reader, $writer, $top) = @_;
    sleep $GAP_SECONDS;
    for my $directory (map { $writer->path($top, $_) } qw(same other)) {
        make_path($directory);
        put("$directory/$_", 'old') for qw(still changing);
    }
    my $from = time + ($case->{reads} ? $WARM_SECONDS : 0);
    my $end_reader =
        $case->{reads} && start_reader($reader->path($top, $case->{reads}), $from, $from + $SECONDS);
    sleep 0.01 while time < $from;
    my %result;
    $result{write_ms} =
        1e3 * keep_replacing($writer->path($top, 'same/changing'), $case->{pause}, $from + $SECONDS)
        if $case->{pause};
    $result{stat_us} = 1e6 * $end_reader->() if $end_reader;
    return (\%result, join ', ', map { number($result{$_}) . " $_" } sort keys %result);
}

# The median of a member, and the median of its ratios to another case in the same round.
sub cells {
    my ($runs, $base, $member) = @_;
    return ('', '') if !defined $runs->[0]{$member};
    return map { number(median(@$_)) } [map { $_->{$member} } @$runs],
        [map { $runs->[$_]{$member} / $base->[$_]{$member} } 0 .. $#$runs];
}

sub measure {
    my ($run) = @_;
    my $cairn = balanced_cairn($run);
    my ($reader, $writer) = map { Cairn::Mount->new(source => $cairn->{endpoint}) } 1, 2;
    my $turns   = 0;
    my $results = in_turn($run, \@CASES, [$cairn],
        sub { take_turn($_[0], $reader, $writer, 'turn' . ++$turns) });
    $_->unmount for $reader, $writer;
    my @runs = map { $results->{ $_->{name} }{ $cairn->{name} } } @CASES;
    my @rows = map {
        [$CASES[$_]{name}, cells($runs[$_], $runs[0], 'stat_us'),
            cells($runs[$_], $runs[-1], 'write_ms')];
    } 0 .. $#CASES;
    return paragraph('One mount calls `stat` on a file without a pause. Another replaces a',
        'neighbour of that file by a write and a rename. The times are means over',
        "$SECONDS s. Medians of $run->{rounds} rounds.")
        . table(1, ['The neighbour changes', '`stat`, us', 'to the first row', 'Replacement, ms',
            'to the last row'], @rows);
}

1;
