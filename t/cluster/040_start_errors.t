# Shows how cairnd starts when its options do not match its surroundings: the port is in use, the
# data directory belongs to another node or cluster, an option applies only to a new cluster, an
# environment variable is unknown, or few file descriptors are available.
#
# Tier: short
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Cairn::Cluster qw(run_command free_ports bin data_root);
use Cairn::Short qw(slurp_or_empty);
use File::Temp qw(tempdir);
use IO::Socket::INET;
use POSIX qw(:sys_wait_h);
use Time::HiRes qw(time sleep);

my $temp   = tempdir(DIR => data_root(), CLEANUP => 1);
my $cairnd = bin('cairnd');
my %running;
delete $ENV{$_} for grep { /^CAIRN_/ } keys %ENV;

END {
    my $status = $?;
    for my $pid (keys %running) { kill 'KILL', $pid; waitpid $pid, 0; }
    $? = $status;
}

sub start {
    my ($log, @arguments) = @_;
    unlink $log;
    my $pid = fork // die;
    if (!$pid) {
        open STDERR, '>', $log or POSIX::_exit(126);
        { no warnings; exec @arguments; }
        POSIX::_exit(127);
    }
    $running{$pid} = 1;
    return $pid;
}

sub within {
    my ($condition) = @_;
    for (my $deadline = time + 60; time < $deadline; sleep 0.01) {
        return 1 if $condition->();
    }
    return 0;
}

sub ends {
    my ($pid) = @_;
    my $status;
    within(sub { waitpid($pid, WNOHANG) == $pid ? (($status = $?), 1) : 0 });
    delete $running{$pid} if defined $status;
    return $status;
}

sub logged {
    my ($log, $pattern) = @_;
    return 1 if within(sub { slurp_or_empty($log) =~ $pattern });
    diag(substr slurp_or_empty($log), -1000);
    return 0;
}

sub stop {
    kill 'TERM', @_;
    is(ends($_), 0, 'stops') for @_;
}

# --- A start that fails because the port is in use leaves no data behind
my $taken = IO::Socket::INET->new(Listen => 1, LocalAddr => '127.0.0.1:0') or die;
my $port  = $taken->sockport;
is(ends(start("$temp/log", $cairnd, '--standalone', '--data', "$temp/none", '--listen', "127.0.0.1:$port")), 1 << 8, 'a taken port: exit 1');
like(slurp_or_empty("$temp/log"), qr/127\.0\.0\.1:$port: the port is in use/, 'that is what it says');
ok(!-e "$temp/none", 'and nothing was made');
close $taken;

# --- Three nodes, one of them with different options
my @ports     = free_ports(3);
my $bootstrap = join ',', map { "n$_=127.0.0.1:$ports[$_ - 1]" } 1 .. 3;
my @arguments = map { [ $cairnd, '--name', "n$_", '--data', "$temp/n$_", '--listen', "127.0.0.1:$ports[$_ - 1]", '--bootstrap', $bootstrap ] } 1 .. 3;
my @pids = map { start("$temp/n$_.log", @{ $arguments[ $_ - 1 ] }, '--partitions', $_ == 3 ? 64 : 16) } 1 .. 3;
ok(logged("$temp/n$_.log", qr/ ready nodes=3/), "n$_ is ready") for 1 .. 3;
ok(logged("$temp/n3.log", qr/--partitions 64 is ignored: .* formed with 16/), 'the node that wanted other partitions says that it has not got them');
unlike(slurp_or_empty("$temp/n1.log"), qr/ignored/, 'the others have no reason to');
stop(@pids);

for my $case (
    [ qr/n2 of the cluster 'cairn' of 3 nodes; .*cannot run with --standalone/, '--standalone', '--data', "$temp/n2" ],
    [ qr/belongs to n2 of the cluster 'cairn', not to n1/, '--name', 'n1', '--data', "$temp/n2", '--bootstrap', $bootstrap ],
  )
{
    my ($pattern, @options) = @$case;
    is(ends(start("$temp/log", $cairnd, @options, '--listen', "127.0.0.1:$ports[1]")), 1 << 8, "refused: @options[0, 1]");
    like(slurp_or_empty("$temp/log"), $pattern, 'with the reason');
    my ($exit, $out, $err) = run_command([ $cairnd, @options, '--check-config' ]);
    is($exit, 2, '--check-config refuses it, too');
    like($err, $pattern, 'for the same reason');
}
like(slurp_or_empty("$temp/log"), qr/can't start/, 'in the log');
my ($exit, $out, $err) = run_command([ $cairnd, '--standalone', '--data', "$temp/n2", '--check-config' ]);
like($err, qr/--name n2 --bootstrap \Q$bootstrap\E/, 'and how that folder\'s node starts');

# --- One node: options that apply only to a new cluster, and unknown environment variables
($port) = free_ports(1);
my @one = ('--standalone', '--data', "$temp/one", '--listen', "localhost:$port");
my $pid = start("$temp/log", $cairnd, @one, '--name', 'single', '--partitions', 16);
ok(logged("$temp/log", qr/ ready/), 'one node is ready');
unlike(slurp_or_empty("$temp/log"), qr/ warn (?!.*event=stalled)/, 'without a warning');
is(join('', grep { !/^\S+ \w+ node=single / } slurp_or_empty("$temp/log") =~ /(.*\n)/g), '', 'every line of the log names the node');
stop($pid);
{
    local $ENV{CAIRN_LOG_LVL}   = 'debug';
    local $ENV{CAIRN_ENDPOINTS} = 'localhost:1';
    $pid = start("$temp/log", $cairnd, @one, qw(--partitions 32 --replicas 1 --cluster-name other));
}
ok(logged("$temp/log", qr/ready/), 'it starts again without its name');
my $log = slurp_or_empty("$temp/log");
like($log, qr/ warn .*$_/, "told: $_") for 'CAIRN_LOG_LVL: no such option; did you mean CAIRN_LOG_LEVEL', '--partitions 32 is ignored', '--replicas 1 is ignored',
  '--cluster-name other is ignored';
unlike($log, qr/ENDPOINTS/, 'the client\'s variable is fine');
for my $host ('127.0.0.1', 'localhost') {
    ($exit) = run_command([ bin('cairn'), '--endpoints', "$host:$port", 'put', 'k', 'v' ]);
    is($exit, 0, "$host finds it");
    my @health = run_command([ bin('cairn'), '--endpoints', "$host:$port", 'health' ]);
    is($health[0], 0, 'and its health, by whatever name it calls itself') or diag "@health";
}
stop($pid);

# --- Few descriptors: the node refuses clients, keeps running, and logs that once
$pid = start("$temp/log", 'sh', '-c', 'ulimit -n 72; exec "$@"', 'sh', $cairnd, @one);
ok(logged("$temp/log", qr/ready/), 'with 72 descriptors');
my @health;
ok(within(sub { @health = run_command([ bin('cairn'), '--endpoints', "127.0.0.1:$port", 'health' ]); $health[0] == 0 }), 'which is no trouble while they are free') or diag "@health";
like(slurp_or_empty("$temp/log"), qr/ warn .*only 72 descriptors/, 'it warns');
my @crowd = map { IO::Socket::INET->new("127.0.0.1:$port") } 1 .. 70;
ok(logged("$temp/log", qr/error .*out of descriptors: connections are refused used=\d+ limit=72/), 'clients are turned away, and the log says so');
sleep 1.2;
is(() = slurp_or_empty("$temp/log") =~ /connections are refused/g, 1, 'once');
unlike(slurp_or_empty("$temp/log"), qr/Too many open files/, 'the node has what it needs');
@crowd = ();
ok(within(sub { (run_command([ bin('cairn'), '--endpoints', "127.0.0.1:$port", 'put', 'k', 'w' ]))[0] == 0 }), 'when they have left it serves again');
stop($pid);
done_testing();
