package Cairn::Queue;

# The scheduler of Cairn::Harness. It starts the longest job first, so that all jobs end together.
#
# A job is a test's path, perhaps followed by "@" and a variant. t/times.txt has the seconds that
# each job took. They only decide the order, so an outdated line does no harm. A test with the word
# "alone" in its tier runs first, with nothing beside it.
use strict;
use warnings;
use Exporter 'import';
use TAP::Parser::Scheduler::Job;
use TAP::Parser::Scheduler::Spinner;
use Cairn::Pages qw(read_page);

our @EXPORT_OK = qw(record_times);

my $TIMES           = 't/times.txt';
my $UNKNOWN_SECONDS = 15;

# A unit test is named without its build directory.
sub name_of { return $_[0] =~ s{^.*/t/(?=\S*\btest_\w+$)}{t/unit/}r }

# Returns { name => [ elapsed seconds, CPU seconds ] }.
sub read_times {
    return { map { /^ *([\d.]+) +([\d.]+) +(\S+)$/ ? ($3 => [ $1, $2 ]) : () } split /\n/, read_page($TIMES) };
}

# Takes such a hash by job. It keeps the lines of other jobs, if their tests still exist.
sub record_times {
    my ($new) = @_;
    my %times = (%{ read_times() }, map { name_of($_) => $new->{$_} } keys %$new);
    open my $out, '>', $TIMES or die "$TIMES: $!";
    print $out "# Elapsed and CPU seconds of each job of the gate. t/README.md says how they are recorded.\n";
    printf $out "%6.1f %6.1f  %s\n", @{ $times{$_} }, $_ for grep { -e s/@\w+$//r || -e "$_.c" } sort keys %times;
    close $out or die "$TIMES: $!";
}

sub runs_alone { return $_[0] =~ /\.t$/ && -f $_[0] && read_page($_[0]) =~ /^# Tier:.* alone\b/m ? 1 : 0 }

sub new {
    my ($class, @names) = @_;
    my $times   = read_times();
    my %seconds = map { $_ => $times->{ name_of($_) }[0] // $UNKNOWN_SECONDS } @names;
    my %alone   = map { $_ => runs_alone($_) } @names;
    my @order   = sort { $alone{$b} <=> $alone{$a} || $seconds{$b} <=> $seconds{$a} } @names;
    return bless { waiting => [ map { TAP::Parser::Scheduler::Job->new($_, $_) } @order ], alone => \%alone }, $class;
}

# --- The interface of TAP::Parser::Scheduler

sub get_all { return @{ $_[0]{waiting} } }

sub get_job {
    my ($self) = @_;
    return TAP::Parser::Scheduler::Spinner->new if $self->{is_taken};
    my $job = shift @{ $self->{waiting} } or return;
    $job->on_finish(sub { $self->{is_taken} = 0 }) if $self->{is_taken} = $self->{alone}{ $job->filename };
    return $job;
}

1;
