package Cairn::Queue;

# The scheduler of Cairn::Harness. It starts the longest job first, so that all jobs end together.
#
# A job is a test's path, perhaps followed by "@" and a variant. t/times.txt has the seconds that
# each job took. They only decide the order, so an outdated line does no harm. A test with the word
# "alone" in its tier runs first, with nothing beside it.
#
# A queue with a deadline may not reach all its jobs, so it has another order. Recently edited tests
# come first, and the order of the others depends on the commit. No test is then always the last.
use strict;
use warnings;
use Digest::MD5 qw(md5);
use Exporter 'import';
use TAP::Parser::Scheduler::Job;
use TAP::Parser::Scheduler::Spinner;
use Cairn::Pages qw(read_page);

our @EXPORT_OK = qw(record_times seconds_of share_of);

my $TIMES           = 't/times.txt';
my $UNKNOWN_SECONDS = 15;
my $RECENT_COMMITS  = 100;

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

# Returns { job => recorded seconds }.
sub seconds_of {
    my $times = read_times();
    return { map { $_ => $times->{ name_of($_) }[0] // $UNKNOWN_SECONDS } @_ };
}

sub longest_first {
    my $seconds = seconds_of(@_);
    return sort { $seconds->{$b} <=> $seconds->{$a} } @_;
}

# Takes "K/N" and jobs. Returns the K-th of N shares that take about equally long.
sub share_of {
    my ($share, @jobs) = @_;
    my ($own, $count) = $share =~ m{^(\d+)/(\d+)$};
    die "invalid share $share: it must be K/N, with K from 1 to N\n" if !$own || $own > $count;
    my $place = 0;
    return grep { $place++ % $count == $own - 1 } longest_first(sort @jobs);
}

sub edited_first {
    my $commit = `git rev-parse HEAD`;
    my @edits  = (scalar `git diff --name-only HEAD; git ls-files --others --exclude-standard`,
        split /\0/, `git log -n $RECENT_COMMITS --format=%x00 --name-only`);
    my %age;
    for my $age (keys @edits) {
        $age{$_} //= $age for split /\n/, $edits[$age];
    }
    return map { $_->[0] } sort { $a->[1] <=> $b->[1] || $a->[2] cmp $b->[2] }
        map { [ $_, $age{ s/@\w+$//r } // scalar @edits, md5("$commit$_") ] } @_;
}

# No job starts after $last_start, which is a Unix time or undef.
sub new {
    my ($class, $last_start, @names) = @_;
    my %alone = map { $_ => runs_alone($_) } @names;
    my @order = $last_start ? edited_first(@names) : longest_first(@names);
    my @jobs  = map { TAP::Parser::Scheduler::Job->new($_, $_) } grep({ $alone{$_} } @order), grep { !$alone{$_} } @order;
    return bless { waiting => \@jobs, alone => \%alone, last_start => $last_start }, $class;
}

# --- The interface of TAP::Parser::Scheduler

sub get_all { return @{ $_[0]{waiting} } }

sub get_job {
    my ($self) = @_;
    return TAP::Parser::Scheduler::Spinner->new if $self->{is_taken};
    return if $self->{last_start} && time >= $self->{last_start};
    my $job = shift @{ $self->{waiting} } or return;
    $job->on_finish(sub { $self->{is_taken} = 0 }) if $self->{is_taken} = $self->{alone}{ $job->filename };
    return $job;
}

1;
