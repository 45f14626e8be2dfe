package Cairn::Crashes;

# A Cairn::Mount whose worker a test kills.
#
#   my $cluster = start_cluster();                  # first, because it starts the test again
#   my $mount   = Cairn::Crashes->new;
#   $mount->crash('ABRT');
#   is($mount->script('cat f'), "text\n");
#
# A crash bans the Unix sessions that it hits, so programs under test get sessions of
# their own. The fifth crash in a minute ends a mount, so most cases take a new one.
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

our @EXPORT = qw(start_cluster plain_mount start_session await_exit is_gone new_shell);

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

# Runs one command in such a shell, as `ssh HOST COMMAND` does.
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
