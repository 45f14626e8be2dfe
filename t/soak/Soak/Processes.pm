package Soak::Processes;

# The soak's background commands, by name. Each is a process group, whose output goes to a log.
#
#   my $processes = Soak::Processes->new("$run/logs");
#   $processes->start(backup => 'cairn', 'backup', $directory, '--follow');
#   $processes->kill9('backup'); $processes->start('backup');    # with the same command
use strict;
use warnings;
use Carp;
use POSIX qw(WNOHANG);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes);
use Soak::Disks qw(must_run);

sub new { return bless { logs => $_[1], pids => {}, commands => {} }, $_[0] }

sub start {
    my ($self, $name, @command) = @_;
    croak "$name runs already" if $self->{pids}{$name};
    $self->{commands}{$name} = \@command if @command;
    return $self->start_service($name) if $self->{pid_files}{$name};
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        setpgrp;
        open STDIN,  '<',  '/dev/null';
        open STDOUT, '>>', "$self->{logs}/$name" or POSIX::_exit(126);
        open STDERR, '>&', \*STDOUT              or POSIX::_exit(126);
        exec @{ $self->{commands}{$name} } or POSIX::_exit(127);
    }
    setpgrp $pid, $pid;
    $self->{pids}{$name} = $pid;
}

# Takes over a running service, which is no child of this process. The command starts it again.
sub adopt {
    my ($self, $name, $pid_file, @command) = @_;
    $self->{pid_files}{$name} = $pid_file;
    $self->{commands}{$name}  = \@command;
    $self->{pids}{$name}      = read_bytes($pid_file) if -s $pid_file;
}

sub start_service {
    my ($self, $name) = @_;
    unlink $self->{pid_files}{$name};
    must_run(@{ $self->{commands}{$name} });
    $self->{pids}{$name} = read_bytes($self->{pid_files}{$name});
}

sub names { return sort keys %{ $_[0]{pids} } }
sub pid   { return $_[0]{pids}{ $_[1] } }

sub signal {
    my ($self, $signal, @names) = @_;
    kill $signal, map { -$_ } grep {defined} @{ $self->{pids} }{@names};
}

# Returns the wait status of a command that has ended, and forgets it. Otherwise returns undef.
# The status of a service is unknown, and given as -1.
sub reap {
    my ($self, $name) = @_;
    return undef if $self->{pid_files}{$name} && read_bytes("/proc/$self->{pids}{$name}/stat") =~ /\) [^Z] /;
    return undef if waitpid($self->{pids}{$name}, WNOHANG) == 0;
    delete $self->{pids}{$name};
    return $?;
}

sub kill9 {
    my ($self, @names) = @_;
    $self->signal(KILL => @names);
    wait_until("$_ to die", sub { defined $self->reap($_) }, 300) for grep { $self->pid($_) } @names;
}

1;
