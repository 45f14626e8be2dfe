package Cairn::Inotify;

# A program that watches files and prints a line for each event, for tests of `-o notify`.
#
#   my $watcher = Cairn::Inotify->inotifywait('-r', $mount->path('d'));
#   is($watcher->until(qr/^DELETE/), 'MODIFY f; DELETE f');
use strict;
use warnings;
use Carp;
use POSIX ();
use Test::More ();
use Time::HiRes qw(time);
use Cairn::Cluster qw(scaled);

my @watchers;
my $owner = $$;

# Returns when the program has printed "Watches established."
sub new {
    my ($class, @command) = @_;
    pipe my $from, my $to or die "pipe: $!";
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        setpgrp;
        open STDOUT, '>&', $to and open STDERR, '>&', $to and exec @command;
        POSIX::_exit(127);
    }
    close $to;
    my $self = bless { pid => $pid, from => $from, text => '', name => $command[0] }, $class;
    push @watchers, $self;
    $self->until(qr/^Watches established/);
    return $self;
}

# Prints "EVENT NAME" for everything but reads.
sub inotifywait {
    my ($class, @arguments) = @_;
    return $class->new(qw(inotifywait -m --format), '%e %f', '-e', 'create,delete,modify,attrib,close_write,move', @arguments);
}

# A missing event is a failed check, and ends the test.
sub line {
    my ($self) = @_;
    my $deadline = time + scaled(60);
    until ($self->{text} =~ /\n/) {
        vec(my $bits = '', fileno $self->{from}, 1) = 1;
        next if select($bits, undef, undef, $deadline - time) > 0 && sysread $self->{from}, $self->{text}, 65536, length $self->{text};
        Test::More::fail("$self->{name} prints the awaited line");
        croak "$self->{name} printed nothing more after: @{ $self->{seen} // [] }";
    }
    $self->{text} =~ s/^(.*)\n//;
    return $1 =~ s/,CLOSE\b//r =~ s/ $//r;
}

# The lines up to the first that matches, joined by "; ".
sub until {
    my ($self, $pattern) = @_;
    my $seen = $self->{seen} = [];
    push @$seen, $self->line until @$seen && $seen->[-1] =~ $pattern;
    return join '; ', @$seen;
}

# Whether the program has a watch on what the path leads to now.
sub watches {
    my ($self, $path) = @_;
    my $inode = sprintf '%x', (stat $path)[1] // return 0;
    local @ARGV = glob "/proc/$self->{pid}/fdinfo/*";
    return scalar grep { /^inotify .* ino:$inode / } <<>>;
}

sub stop {
    my ($self) = @_;
    my $pid = delete $self->{pid} or return;
    kill 'KILL', -$pid;
    waitpid $pid, 0;
}

END {
    local $?;
    $_->stop for $$ == $owner ? @watchers : ();
}

1;
