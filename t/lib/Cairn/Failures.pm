package Cairn::Failures;

# Condenses what failed tests wrote to their standard error, for the end of a run's output.
use strict;
use warnings;
use Exporter 'import';
use List::Util qw(first head max);
use Cairn::Logs qw($LOG_MARK);

our @EXPORT_OK = qw(summarize);

my $LINES_MAX   = 16;    # for the checks of all tests together; CI keeps about 20
my $COLUMNS_MAX = 500;

# Returns the first failed check, the message of a die, and then the rest. Logs that a test dumps at
# its end thus come last.
sub by_relevance {
    my @lines = grep { /[^#\s]/ && !/^\Q$LOG_MARK/ } split /\n(?! at \S+ line \d)/, $_[0];
    tr/\n//d for @lines;    # croak puts the place on a new line if its message ends with one
    my $start = first { $lines[$_] =~ /^\s*#\s+Failed test|^not ok/ } 0 .. $#lines;
    my $death = first { $lines[$_] =~ /^\s*[^#\s].* line \d+/ } reverse 0 .. $#lines;
    my @rest  = grep { $_ != ($death // -1) } ($start // $death // 0) .. $#lines;
    my @check = defined $start ? splice @rest, 0, 4 : ();
    return @lines[ @check, $death // (), @rest ];
}

sub log_ends {
    my ($test, $diagnostics) = @_;
    my @lines = $diagnostics =~ /^\Q$LOG_MARK\E(.*)/mg;
    return @lines ? ("LOGS of $test", map {"  $_"} @lines) : ();
}

# Takes the names of the failed tests, each with its diagnostics. The ends of their logs come first,
# so that the failed checks are the last lines of the output.
sub summarize {
    my (%diagnostics) = @_;
    my @tests = sort keys %diagnostics;
    my $share = max(1, int($LINES_MAX / @tests) - 1);
    return join '', map { substr($_, 0, $COLUMNS_MAX) . "\n" }
        (map { log_ends($_, $diagnostics{$_}) } @tests),
        map { ("FAILED $_", head $share, by_relevance($diagnostics{$_})) } @tests;
}

1;
