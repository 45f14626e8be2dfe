package Cairn::Boot::Machine;

# A machine of Cairn::Boot, as its user `reader` sees it over SSH. That user has sudo, and stays
# logged in. Commands run in `bash -e -o pipefail`.
#
#   my ($exit, $output) = $machine->run('cairn health');
#   my $output = $machine->must('df');                        # dies if it fails
#   $machine->must('sudo mount /mnt/app', new_login => 1);    # in a session that then ends
#   $machine->prints('cairn health', qr/^ok/, 'it recovers'); # a check that repeats the command
#   $machine->power_off; $machine->power_on; $machine->pull_plug;
#
# A subclass has the methods start, await_sshd and power_off.
use strict;
use warnings;
use Carp;
use File::Basename qw(basename);
use POSIX qw(WNOHANG);
use Test::More;
use Cairn::Cluster qw(run_command wait_until);
use Cairn::Logs qw(keep_logs);
use Cairn::Mount qw(write_bytes);
use Cairn::Pages qw(read_page);

sub new {
    my ($class, $number, $work) = @_;
    my $self = bless { number => $number, dir => "$work/db$number", memory => '2G', console_start => 0 }, $class;
    mkdir $self->{dir} or die "$self->{dir}: $!";
    write_bytes("$self->{dir}/console", '');
    write_bytes($self->ssh_script, <<"SH");
#!/bin/sh
exec nsenter --net --target $$ ssh -F none -i '$ENV{BOOT_IMAGE}/key' -o BatchMode=yes -o LogLevel=ERROR \\
    -o 'UserKnownHostsFile="$ENV{BOOT_IMAGE}/root/etc/ssh/ssh_known_hosts"' reader\@@{[ $self->address ]} "\$@"
SH
    chmod 0755, $self->ssh_script;
    return $self;
}

sub name        { return "db$_[0]{number}" }
sub address     { return "10.77.0.$_[0]{number}" }
sub mac_address { return "52:54:00:00:00:0$_[0]{number}" }
sub ssh_script  { return "$_[0]{dir}/ssh" }

# Sets the memory that the machine gets at its next start as a guest.
sub set_memory { $_[0]{memory} = $_[1] }

# --- Commands

# Returns the exit status, and both outputs as one text. Options: new_login, input, and timeout.
sub run {
    my ($self, $commands, %options) = @_;
    my @login = $options{new_login} ? () : ('-S', "$self->{dir}/login");
    my ($exit, $out, $err) = run_command([ $self->ssh_script, @login, "exec 2>&1; set -e -o pipefail\n$commands" ],
        input => $options{input}, timeout => $options{timeout} // 200);
    return $commands =~ /\A(?:sudo )?cairn health$/ ? excuse_slowness($exit, "$out$err") : ($exit, "$out$err");
}

# Beside native nodes, an emulated one is slow, and `cairn health` rightly says so. Returns what that
# command would have returned otherwise.
sub excuse_slowness {
    my ($exit, $report) = @_;
    my $was_slow = $report =~ s/^db\d: slow \w+; .* lead its partitions\n//mg;
    return $was_slow && $report =~ s/\Adegraded(?=.*\n(?:(?:note|last backup): .*\n)*\z)/ok/ ? (0, $report) : ($exit, $report);
}

sub must {
    my ($self, $commands, %options) = @_;
    my ($exit, $output) = $self->run($commands, %options);
    croak $self->name, ": exit status $exit from:\n$commands\n$output" if $exit ne '0';
    return $output;
}

sub prints {
    my ($self, $commands, $pattern, $what) = @_;
    local $Test::Builder::Level = $Test::Builder::Level + 1;
    my $output;
    my $attempt = sub { ($output = ($self->run($commands, timeout => 40))[1]) =~ $pattern or !sleep 2 };
    eval { wait_until($what, $attempt, 40) } or $@ =~ /^waited too long/ or die $@;
    return like($output, $pattern, $self->name . ": $what");
}

# Copies files of a directory here into one of the machine.
sub receive {
    my ($self, $from, $pattern, $to) = @_;
    my @names = map { basename $_ } glob qq("$from/$pattern") or croak "$from has no $pattern";
    my ($exit, $archive, $err) = run_command([ qw(tar -c --dereference -C), $from, @names ]);
    croak $err if $exit ne '0';
    $self->must("sudo tar -x --touch --no-same-owner -C $to", input => $archive);
}

sub receive_packages { $_[0]->receive($_[1], '{cairn-server,cairn-client,cairn-fuse,postgresql-*-cairn}_*.deb', '.') }

sub add_service {
    my ($self, $name, $text) = @_;
    $self->must("sudo tee /etc/systemd/system/$name.service", input => $text);
}

# --- Power

sub power_on {
    my ($self) = @_;
    $self->start;
    $self->log_in;
}

sub pull_plug { $_[0]->end($_) for qw(machine login) }

sub log_in {
    my ($self) = @_;
    my $socket = "$self->{dir}/login";
    $self->end('login');
    unlink $socket;
    $self->await_sshd;
    wait_until('a login on ' . $self->name, sub {
        $self->spawn(login => $self->ssh_script, '-MNS', $socket) if !$self->is_running('login');
        return -S $socket || !sleep 1;
    }, 100);
}

sub discard {
    my ($self) = @_;
    $self->pull_plug;
    keep_logs($self->name, "$self->{dir}/console", glob "$self->{dir}/changes/run/*.log");
}

# --- The console

# Returns what the machine has printed since it last began to boot or to shut down.
sub console       { return substr(read_page("$_[0]{dir}/console"), $_[0]{console_start}) =~ tr/\r//dr }
sub clear_console { $_[0]{console_start} = -s "$_[0]{dir}/console" || 0 }

sub await_console {
    my ($self, $pattern) = @_;
    wait_until("$pattern on the console of " . $self->name, sub {
        my $was_running = $self->is_running('machine');
        return 1 if $self->console =~ $pattern;
        $was_running or croak $self->name, " has ended without printing $pattern";
        return 0;
    }, 200);
}

# --- The processes `machine` and `login`, which the kernel kills if the test dies

sub spawn {
    my ($self, $role, @command) = @_;
    return if $self->{pids}{$role} = fork // die "fork: $!";
    POSIX::setsid();
    open STDIN,  '<',  '/dev/null'            or POSIX::_exit(126);
    open STDOUT, '>>', "$self->{dir}/console" or POSIX::_exit(126);
    open STDERR, '>&', \*STDOUT               or POSIX::_exit(126);
    exec qw(setpriv --pdeathsig KILL), @command or POSIX::_exit(127);
}

sub is_running {
    my ($self, $role) = @_;
    my $pid = $self->{pids}{$role} or return 0;
    return 1 if waitpid($pid, WNOHANG) == 0;
    delete $self->{pids}{$role};
    return 0;
}

sub end {
    my ($self, $role) = @_;
    my $pid = delete $self->{pids}{$role} or return;
    kill 'KILL', $pid;
    waitpid $pid, 0;
}

1;
