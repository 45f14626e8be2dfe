# cairnd as a process: wrong options, --check-config, the three sources of options, one folder for one process, readiness told to a service
# manager, signals, three nodes configured by the environment alone.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Cairn::Cluster qw(run_command wait_until free_ports bin);
use Cairn::Short qw(slurp_or_empty);
use Fcntl qw(O_RDWR O_NONBLOCK);
use File::Temp qw(tempdir);
use IO::Select;
use IO::Socket::UNIX;
use POSIX qw(:sys_wait_h);
use Socket;
use Time::HiRes qw(time sleep);

my $temp   = tempdir(CLEANUP => 1);
my $cairnd = bin('cairnd');
my %running;
delete $ENV{$_} for grep { /^CAIRN_/ } keys %ENV;

END {
    my $status = $?;
    for my $pid (keys %running) { kill 'KILL', $pid; waitpid $pid, 0; }
    $? = $status;
}

# Starts a daemon; its output goes to a file.
sub start {
    my ($log, $environment, @arguments) = @_;
    my $pid = fork // die;
    if (!$pid) {
        $ENV{$_} = $environment->{$_} for keys %$environment;
        open STDERR, '>>', $log or POSIX::_exit(126);
        { no warnings; exec $cairnd, @arguments; }
        POSIX::_exit(127);
    }
    $running{$pid} = 1;
    return $pid;
}

sub ends {
    my ($pid) = @_;
    my $status;
    my $deadline = time + 60;
    while (time < $deadline) {
        if (waitpid($pid, WNOHANG) == $pid) { $status = $?; last; }
        sleep 0.01;
    }
    delete $running{$pid} if defined $status;
    return $status;
}

sub logged {
    my ($log, $pattern) = @_;
    my $deadline = time + 60;
    while (time < $deadline) {
        return 1 if slurp_or_empty($log) =~ $pattern;
        sleep 0.01;
    }
    diag(substr slurp_or_empty($log), -1000);
    return 0;
}

# --- Options
my @standalone = ('--standalone', '--data', "$temp/a");
for my $case (
    [ qr/one of --bootstrap/ ],
    [ qr/did you mean listen\?/,      @standalone, '--lisen', '127.0.0.1:1' ],
    [ qr/not a loopback/,             @standalone, '--listen', '0.0.0.0:7400' ],
    [ qr/--tls-cert needs --tls-key, too/,  @standalone, '--tls-ca', '/x', '--tls-cert', '/x' ],
    [ qr{tls-ca: .*/nowhere/ca},            @standalone, map { ("--tls-$_", "/nowhere/$_") } qw(ca cert key) ],
    [ qr/--name is needed with --join/, '--data', "$temp/a", '--join', '127.0.0.1:7400' ],
    [ qr/1 to 4096/,                  @standalone, '--partitions', '0' ],
    [ qr/nosuch\.conf/,               '--config', "$temp/nosuch.conf" ],
  )
{
    my ($pattern, @arguments) = @$case;
    my ($exit, $out, $err) = run_command([ $cairnd, @arguments ]);
    is($exit, 2, "exit 2: @arguments");
    like($err, $pattern, 'with the reason');
    is(() = $err =~ /\n/g, 1, 'in one line');
}
my $own = '127.0.0.1:' . (free_ports(1))[0];
my ($exit, $out, $err) = run_command([ $cairnd, '--name', 'n4', '--data', "$temp/joins", '--listen', $own, '--join', $own ]);
isnt($exit, 0, 'a node does not wait for itself to let it in');
like($err, qr/names only this node itself/, 'and says so');
($exit, $out, $err) = run_command([ $cairnd, '--name', 'n4', '--data', "$temp/joins", '--listen', $own, '--advertise', '0.0.0.0:7400', '--join', $own ]);
is($exit, 2, 'a node cannot join with a wildcard address');
like($err, qr/cannot join: n4 advertises 0\.0\.0\.0:7400, .*set advertise/, 'the error names the address and the option');

# A service manager retries after exit code 1, but not after 2. A new network namespace has no name
# server and no addresses, like a machine early in its boot.
SKIP: {
    skip 'no network namespaces here', 1 if system('unshare -n true 2>/dev/null') != 0;
    for my $case (
        [ 'db1.invalid:7400', 1, qr/cannot resolve the host name/ ],
        [ '192.0.2.1:7400',   1, qr/no interface of this machine has that address/ ],
        [ '10.0.0.256:7400',  2, qr/neither a name nor an IP address/ ],
        [ 'db 1:7400',        2, qr/neither a name nor an IP address/ ],
        [ '[::g]:7400',       2, qr/neither a name nor an IP address/ ],
      )
    {
        my ($address, $code, $pattern) = @$case;
        ($exit, $out, $err) = run_command([ qw(unshare -n sh -c), 'ip link set lo up && exec "$@"', 'sh',
            $cairnd, qw(--standalone --insecure --partitions 16 --data), "$temp/boot", '--listen', $address ]);
        is($exit, $code, "--listen $address: exit $code");
        like($err, $pattern, 'with the reason');
    }
}
($exit, $out, $err) = run_command([ $cairnd, '--help' ]);
is($exit, 0, '--help');
like($out, qr/--election-timeout-ms MS +\[CAIRN_ELECTION_TIMEOUT_MS; default 600ms\]\n +How long/, 'names options, variables, defaults');
open my $file, '>', "$temp/conf" or die;
print $file "cluster-name = file\nreplicas = 5 # of some\n";
close $file;
{
    local $ENV{CAIRN_REPLICAS} = '1';
    ($exit, $out, $err) = run_command([ $cairnd, '--config', "$temp/conf", @standalone, '--check-config' ]);
}
is($exit, 0, '--check-config') or diag($err);
like($out, qr/^cluster-name = file  # file$/m, 'from the file');
like($out, qr/^replicas = 1  # environment$/m, 'the environment wins');
ok(!-e "$temp/a", 'and nothing was made');

# --- One node, told ready, with signals
my ($port) = free_ports(1);
my $socket = IO::Socket::UNIX->new(Type => SOCK_DGRAM, Local => "$temp/notify") or die;
my $log    = "$temp/a.log";
open my $config, '>', "$temp/live.conf" or die;
print $config "log-level = info\n";
close $config;
my @one = (@standalone, '--listen', "127.0.0.1:$port", '--config', "$temp/live.conf");
my $pid = start($log, { NOTIFY_SOCKET => "$temp/notify" }, @one);
ok(IO::Select->new($socket)->can_read(60), 'the service manager hears') or diag(slurp_or_empty($log));
$socket->recv(my $said, 100);
is($said, 'READY=1', 'that it is ready');
($exit) = run_command([ bin('cairn'), '--endpoints', "127.0.0.1:$port", 'put', 'k', 'v' ]);
is($exit, 0, 'and it is');

my $second = start("$temp/second.log", {}, @one);
my $status = ends($second);
is($status, 1 << 8, 'a second daemon on the folder ends with 1');
like(slurp_or_empty("$temp/second.log"), qr/in use by another process/, 'and says why');

kill 'USR1', $pid;
ok(logged($log, qr/^node n1 .*\n.*group 0: leader/ms), 'SIGUSR1 prints the state as a tree');
open $config, '>', "$temp/live.conf" or die;
print $config "log-level = debug\nreplicas = 2\n";
close $config;
kill 'HUP', $pid;
ok(logged($log, qr/reloaded log-level=debug/), 'SIGHUP reloads the level');
ok(logged($log, qr/restart is needed for replicas/), 'and names what needs a restart');
open $config, '>', "$temp/live.conf" or die;
print $config "log-level = loud\n";
close $config;
kill 'HUP', $pid;
ok(logged($log, qr/reload: .*loud.*nothing was changed/), 'a wrong file changes nothing');
kill 'TERM', $pid;
is(ends($pid), 0, 'SIGTERM: exit 0');
like(slurp_or_empty($log), qr/signal 15: stopping/, 'with a line about it');

# --- A log that nobody reads
POSIX::mkfifo("$temp/pipe", 0600) or die "mkfifo: $!";
sysopen my $pipe, "$temp/pipe", O_RDWR | O_NONBLOCK or die "pipe: $!";
sub fill_pipe { 1 while syswrite $pipe, "\n" x 512; 1 while syswrite $pipe, "\n"; }
sub cairn { return run_command([ bin('cairn'), '--endpoints', "127.0.0.1:$port", @_ ]) }
sub dropped_lines { return ((cairn(qw(status n1)))[1] =~ /log_lines_dropped\s+(\d+)/)[0] }
fill_pipe();
$pid = start("$temp/pipe", {}, '--standalone', '--data', "$temp/blocked", '--listen', "127.0.0.1:$port", '--partitions', '1024');
ok(eval { wait_until('a write', sub { (cairn(qw(--timeout 2s put k v)))[0] eq '0' }, 60) }, 'a node starts although its log is blocked');
is(dropped_lines(), 0, 'its first lines are queued');
ok(eval { wait_until('dropped lines', sub { kill 'USR1', $pid; dropped_lines() }, 60) }, 'state dumps fill the queue; the metric counts what is dropped');
is((cairn(qw(put k w)))[0], 0, 'the node still takes writes');
my $drained = '';
ok(eval {
    wait_until('the report', sub {
        1 while sysread $pipe, $drained, 1 << 16, length $drained;
        my $reported = 0;
        $reported += $_ for $drained =~ / warn event=log_lines_dropped count=(\d+)/g;
        return $reported && $reported == dropped_lines();
    }, 60);
}, 'when the log drains, it reports the same number');
like($drained, qr/cairnd version=.* ready nodes=1$/ms, 'and has the queued lines');
fill_pipe();
kill 'TERM', $pid;
is(ends($pid), 0, 'a blocked log does not prevent a clean exit');

# --- Three nodes by the environment alone
my @ports     = free_ports(3);
my $bootstrap = join ',', map { "n$_=127.0.0.1:$ports[$_ - 1]" } 1 .. 3;
my @pids;
for my $n (1 .. 3) {
    push @pids,
      start("$temp/n$n.log",
        {
            CAIRN_NAME      => "n$n",
            CAIRN_DATA      => "$temp/n$n",
            CAIRN_LISTEN    => "127.0.0.1:$ports[$n - 1]",
            CAIRN_BOOTSTRAP => $bootstrap,
            CAIRN_PARTITIONS => 16
        });
}
ok(logged("$temp/n$_.log", qr/ ready nodes=3/), "n$_ is ready") for 1 .. 3;
($exit) = run_command([ bin('cairn'), '--endpoints', "127.0.0.1:$ports[2]", 'put', 'k', 'v' ]);
is($exit, 0, 'they take a key');
kill 'INT', @pids;
for my $n (1 .. 3) {
    is(ends($pids[$n - 1]), 0, "SIGINT: n$n exits with 0") or diag(substr slurp_or_empty("$temp/n$n.log"), -3000);
}

# --- Data of another cluster
my $stranger = start("$temp/stranger.log", {}, '--name', 'n1', '--data', "$temp/a", '--listen', "127.0.0.1:$port", '--bootstrap',
    "n1=127.0.0.1:$port,n9=127.0.0.1:1");
is(ends($stranger), 1 << 8, 'another cluster\'s data: exit 1');
like(slurp_or_empty("$temp/stranger.log"), qr/ERR_CLUSTER_MISMATCH/, 'named as such');
done_testing();
