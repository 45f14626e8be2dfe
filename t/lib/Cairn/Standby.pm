package Cairn::Standby;

# Helpers for the tests of `cairn restore --follow`.
#
#   my $follower = Cairn::Standby->start($cluster, 'restore', $directory, '--follow');
#   $follower->wait_applied(3);
#   is_deeply(state_of($cluster), state_of($source));
#   is($follower->stop('TERM'), 0);
#
# `start` runs any command of `cairn` in the background. It is killed when the test ends.
use strict;
use warnings;
use Carp;
use Digest::MD5 qw(md5_hex);
use Exporter 'import';
use File::Temp;
use Cairn::Json qw(decode_json);
use POSIX qw(:sys_wait_h);
use Cairn::Cluster qw(bin wait_until);

our @EXPORT_OK = qw(must state_of);

# A restore that closes a cluster keeps its token there, and a killed one leaves it behind.
$ENV{XDG_STATE_HOME} = File::Temp::tempdir(CLEANUP => 1);

my %running;
my $owner = $$;

sub start {
    my ($class, $cluster, @words) = @_;
    my $log = File::Temp->new;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        open STDIN, '<', '/dev/null';
        open STDOUT, '>>', "$log" or POSIX::_exit(126);
        open STDERR, '>&', \*STDOUT or POSIX::_exit(126);
        { no warnings; exec bin('cairn'), '--endpoints', $cluster->endpoints, @words; }
        POSIX::_exit(127);
    }
    $running{$pid} = 1;
    return bless { pid => $pid, log => $log }, $class;
}

# Standard output and standard error so far.
sub output {
    open my $file, '<', "$_[0]{log}" or croak "$_[0]{log}: $!";
    local $/;
    return scalar(<$file>) // '';
}

# Returns the exit code or 'signal N' if the command has ended, and undef otherwise.
sub result {
    my ($self) = @_;
    if (!defined $self->{result} && waitpid($self->{pid}, WNOHANG) == $self->{pid}) {
        $self->{result} = $? & 127 ? 'signal ' . ($? & 127) : $? >> 8;
        delete $running{ $self->{pid} };
    }
    return $self->{result};
}

sub wait_for {
    my ($self, $pattern) = @_;
    eval { wait_until($pattern, sub { defined $self->result || $self->output =~ $pattern }, 120) };
    $self->output =~ $pattern or croak "no $pattern in:\n", $self->output;
}

sub wait_applied { $_[0]->wait_for(qr/^applied backup $_[1] /m) }

sub signal { kill $_[1], $_[0]{pid} if !defined $_[0]->result }

# Sends the signal, if there is one, and waits for the result.
sub stop {
    my ($self, $signal) = @_;
    $self->signal($signal) if $signal;
    wait_until('the command to end', sub { defined $self->result }, 120);
    return $self->result;
}

# Runs `cairn`, and returns its output. Dies if it fails.
sub must {
    my ($cluster, @words) = @_;
    my ($exit, $out, $err) = $cluster->cairn(qw(--timeout 60s), @words);
    $exit eq '0' or croak "cairn @words[0, $#words]: exit $exit: $out$err";
    return $out;
}

# Empties the value in a line of JSON, and returns its digest. One pattern for the whole string would
# be simpler, but takes a second for a large value.
sub cut_value {
    my ($line) = @_;
    $$line =~ /"value(?:_b64)?":"/ or return;
    my ($member, $begin) = ($-[0], $+[0]);
    for (my $end = $begin; ($end = index $$line, '"', $end) >= 0; $end++) {
        my $backslashes = 0;
        $backslashes++ while substr($$line, $end - $backslashes - 1, 1) eq '\\';
        next if $backslashes % 2;
        my $digest = md5_hex(substr $$line, $begin, $end - $begin);
        substr $$line, $member, $end - $member, '"value":"';
        return $digest;
    }
    croak 'an exported value has no closing quote';
}

# All keys with their values, attributes, expiry and hard links, as `cairn export` shows them.
# Versions are left out, and long values are replaced by a digest. @options go to the command.
sub state_of {
    my ($cluster, @options) = @_;
    my %state;
    for my $line (split /\n/, must($cluster, 'export', '-', @options, { timeout => 120 })) {
        my $digest = length $line > 10_000 ? cut_value(\$line) : undef;
        my $row = decode_json($line);
        $row->{value} = $digest if $digest;
        $row->{mtime} //= $row->{modified_at};
        delete @$row{qw(version modified_at)};
        $state{ delete $row->{key} } = $row;
    }
    return \%state;
}

END {
    if ($$ == $owner) {
        local $?;
        kill('KILL', $_), waitpid($_, 0) for keys %running;
    }
}

1;
