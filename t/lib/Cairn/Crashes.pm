package Cairn::Crashes;

# A Cairn::Mount whose worker a test kills.
#
#   my $cluster = start_cluster();                  # first, because it starts the test again
#   my $mount   = Cairn::Crashes->new;
#   $mount->crash('ABRT');
#   is($mount->script('cat f'), "text\n");
#
# Programs under test get sessions of their own, so that none descends from another's lock holder.
# The fifth crash in a minute ends a mount, so most cases take a new one.
use strict;
use warnings;
use parent 'Cairn::Mount';
use Carp;
use Exporter 'import';
use IPC::Open2 qw(open2);
use POSIX ();
use Test::More ();
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(can_mount read_bytes);
use Cairn::Short qw(transcript);

our @EXPORT = qw(start_cluster plain_mount start_session await_exit is_gone new_shell new_python);

my %sessions;
my $owner = $$;

sub start_cluster {
    Test::More::plan(skip_all => 'needs /dev/fuse and root') unless can_mount() && $> == 0;
    Cairn::Mount::hide_others();
    $ENV{LC_ALL} = 'C';
    return Cairn::Cluster->new(nodes => 1, timeout => '60s', args => [ @_ ? @_ : qw(--partitions 2) ]);
}

# The mount of another host, which does not crash.
sub plain_mount { return Cairn::Mount->new(source => Cairn::Cluster->first->endpoints) }

sub new {
    my ($class, %with) = @_;
    $with{source} //= Cairn::Cluster->first->endpoints;
    my $self = $class->SUPER::new(launcher => [qw(prlimit --core=0)], %with);
    stat $self->root;    # Until a worker answers, the keeper may have another child.
    return $self;
}

sub worker { return $_[0]->pid }
sub keeper { return $_[0]{pid} }

sub await_successor {
    my ($self, $worker) = @_;
    eval { wait_until('the next worker', sub { $self->worker != $worker }) } or croak $@, $self->log_text;
}

# Kills the worker, and waits until the mount has recovered or given up.
sub crash {
    my ($self, $signal) = @_;
    my $count  = sub { scalar(() = $self->log_text =~ /the mount (?:has recovered|cannot recover)/g) };
    my $before = $count->();
    kill $signal // 'KILL', $self->worker or croak "kill: $!";
    eval { wait_until('the recovery', sub { $count->() > $before }) } or croak $@, $self->log_text;
}

# Crashes right after the code, which the paused node keeps from storing anything. The put may still
# arrive afterwards.
sub crash_after {
    my ($self, $code, $signal) = @_;
    my $cluster = Cairn::Cluster->first;
    $cluster->pause(1);
    $code->();
    $self->crash($signal);
    $cluster->resume(1);
}

# Loses a line in a crash. Returns its writer, a new_python in which `fd` is the descriptor.
sub lose_line {
    my ($self, $path, $flags) = @_;
    my $writer = new_python($self->root);
    $writer->("fd = open('$path', O_WRONLY | O_CREAT | " . ($flags // 'O_APPEND') . ', 0o644)');
    $self->crash_after(sub { $writer->('write(fd, b"lost\\n")') });
    return $writer;
}

sub accept_losses { return transcript([ bin('cairn'), qw(mount --accept-losses), $_[0]->root ]) }

# Runs bash in the mount's root, in a new session, and returns its transcript.
sub script {
    my ($self, $commands) = @_;
    return transcript([ qw(setsid bash -c), 'cd ' . $self->root . " || exit; $commands" ]);
}

# Starts a command in a new session, and returns its pid. Both outputs are appended to $log.
sub start_session {
    my ($log, @command) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        POSIX::setsid();
        open STDIN, '<', '/dev/null' and open STDOUT, '>>', $log and open STDERR, '>&', \*STDOUT and exec @command;
        POSIX::_exit(127);
    }
    $sessions{$pid} = 1;
    return $pid;
}

# Returns the wait status of such a command.
sub await_exit {
    my ($pid) = @_;
    wait_until("process $pid to exit", sub { waitpid($pid, POSIX::WNOHANG) == $pid }, 90);
    delete $sessions{$pid};
    return $?;
}

# Starts bash in a session of its own. Returns a function that runs a command there and gives its
# output, in which each line with that error is "EIO". Without a command, it ends the shell.
sub new_shell {
    my ($directory) = @_;
    my $pid = open2(my $from, my $to, qw(env LC_ALL=C setsid bash));
    my $run = sub {
        my ($command) = @_;
        return close($to) && waitpid($pid, 0) unless defined $command;
        local $SIG{ALRM} = sub { die "no answer to: $command\n" };
        local $/ = "\0";
        alarm 120;
        print $to "$command\nprintf '\\0'\n";
        my $said = <$from>;
        alarm 0;
        return $said =~ s/\n?\0//r =~ s{^.*Input/output error.*}{EIO}mgr;
    };
    $run->("exec 2>&1; cd $directory");
    return $run;
}

# The same for Python, with the names of `os`. A shell closes a copy of the descriptor after each
# redirection, which stores the file. The function returns the line's value, or the name of its errno.
sub new_python {
    my ($directory) = @_;
    my $shell = new_shell($directory);
    $shell->(q{exec python3 -ISuc '
import errno, fcntl, mmap, sys
from os import *
def run(line):
    try:
        code = compile(line, "", "eval")
    except SyntaxError:
        code = compile(line, "", "exec")
    try:
        value = eval(code, globals())
    except OSError as error:
        return errno.errorcode[error.errno]
    return "" if value is None else value.decode() if isinstance(value, bytes) else value
print(end="\0")
for line in sys.stdin:
    if not line.startswith("printf"):
        print(run(line), end="\0")'});
    return $shell;
}

# Runs one command in a new shell, as `ssh HOST COMMAND` does.
sub login {
    my ($self, $command) = @_;
    my $shell = new_shell($self->root);
    my $said  = $shell->($command);
    $shell->();
    return $said;
}

sub is_gone { return read_bytes("/proc/$_[0]/status") !~ /^State:\s[^Z]/m }

END { kill 'KILL', map { -$_ } keys %sessions if $$ == $owner }

1;
