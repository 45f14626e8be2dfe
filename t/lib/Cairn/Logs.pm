package Cairn::Logs;

# Keeps the logs of a failed test's servers, so that a rare failure has to happen only once.
#
# A helper calls keep_logs before it deletes a server's directory. The text stays in memory, because
# a later check may still fail. If the test has failed when it ends, the logs go into a new directory
# below TEST_LOGS (by default test-logs in the build directory), and their ends to standard error.
use strict;
use warnings;
use Exporter 'import';
use File::Basename qw(basename);
use File::Path qw(make_path);
use File::Spec;
use List::Util qw(head max min tail);

our @EXPORT_OK = qw(keep_logs $LOG_MARK);

# Begins every line that is printed here. Cairn::Failures finds them by it.
our $LOG_MARK = '# log: ';

my $BYTES_MAX   = 16 << 20;    # of each log, from its end
my $SHOWN_LOGS  = 10;
my $SHOWN_LINES = 4;

my $root  = File::Spec->rel2abs($ENV{TEST_LOGS} // ($ENV{BUILD} // 'build') . '/test-logs');
my $test  = basename($0, '.t');
my $owner = $$;
my (@logs, %uses);

sub has_failed_check { return $INC{'Test/Builder.pm'} && !Test::Builder->new->is_passing }

# Test::More notices a missing or unmet plan only after this module's END block.
sub has_ended_early {
    my $builder = $INC{'Test/Builder.pm'} && Test::Builder->new or return 0;
    return $builder->current_test != $builder->expected_tests;
}

# A name that is used again gets a number.
sub keep_log_text {
    my ($name, $text) = @_;
    return if !length $text;
    $name .= ".$uses{$name}" if $uses{$name}++;
    my $saw_failure = ${^GLOBAL_PHASE} eq 'END' || has_failed_check();
    push @logs, { name => $name, text => $text, saw_failure => $saw_failure };
}

# Takes the name of the servers, such as "cluster1", and their log files. A missing file is no error.
sub keep_logs {
    my ($name, @paths) = @_;
    local ($!, $.);
    for my $path (grep {-f} @paths) {
        open my $file, '<:raw', $path or next;
        my $size = -s $file or next;
        seek $file, max(0, $size - $BYTES_MAX), 0;
        read($file, my $text, min($size, $BYTES_MAX));
        keep_log_text("$name-" . basename($path), $text);
    }
}

sub save {
    my ($directory) = @_;
    make_path($directory);
    for my $log (@logs) {
        open my $file, '>:raw', "$directory/$log->{name}" or die "$directory/$log->{name}: $!\n";
        print $file $log->{text};
        close $file or die "$directory/$log->{name}: $!\n";
    }
    return 1;
}

# Prefers the servers that still existed at the first failure. By name, clusters come first.
sub ends {
    my @current = sort { $a->{name} cmp $b->{name} } grep { $_->{saw_failure} } @logs;
    return map {
        my $name = $_->{name};
        map {"$name: $_"} tail $SHOWN_LINES, split /\n/, $_->{text};
    } @current ? head($SHOWN_LOGS, @current) : tail($SHOWN_LOGS, @logs);
}

# This runs after the END blocks of the modules that use this one.
END {
    if ($$ == $owner && @logs && ($? || has_failed_check() || has_ended_early())) {
        my $directory = "$root/$test-$$";
        my $where     = eval { save($directory) } ? "kept in $directory" : 'not kept: ' . $@ =~ s/\n//gr;
        print STDERR map {"$LOG_MARK$_\n"} ends(), $where;
    }
}

1;
