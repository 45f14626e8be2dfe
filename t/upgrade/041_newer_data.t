# Shows that starting an old build on upgraded data does no harm. A simulated future build
# (mk/next.mk) reads the current build's data, and writes newer formats once all nodes support them.
# The current build then exits with a clear message and changes no byte of the data directory,
# except in LMDB's lock.mdb. It does not mistake the newer data for damage: the future build still
# finds all of it.
#
# Tier: slow
use strict;
use warnings;
use lib 't/lib';
use Test::More;
use Cairn::Cluster qw(run_command free_ports bin known_level);
use Cairn::Short qw(slurp_or_empty);
use Cairn::Upgrade qw(checksums);
use File::Temp qw(tempdir);
use POSIX qw(:sys_wait_h);
use Time::HiRes qw(time sleep);

my $temp = tempdir(CLEANUP => 1);
my $build    = $ENV{BUILD} // 'build';
my $next     = "$build/t/cairnd-next";
my $known    = known_level();
my $coming   = $known + 1;
my %running;
delete $ENV{$_} for grep { /^CAIRN_/ } keys %ENV;

END {
    my $status = $?;
    for my $pid (keys %running) { kill 'KILL', $pid; waitpid $pid, 0; }
    $? = $status;
}

sub within {
    my ($condition) = @_;
    for (my $deadline = time + 60; time < $deadline; sleep 0.01) {
        return 1 if $condition->();
    }
    return 0;
}

my @ports     = free_ports(3);
my $bootstrap = join ',', map { "n$_=127.0.0.1:$ports[$_ - 1]" } 1 .. 3;

sub start {
    my ($program, $n) = @_;
    unlink "$temp/n$n.log";
    my $pid = fork // die;
    if (!$pid) {
        open STDERR, '>', "$temp/n$n.log" or POSIX::_exit(126);
        exec $program, '--name', "n$n", '--data', "$temp/n$n", '--listen', "127.0.0.1:$ports[$n - 1]", '--bootstrap', $bootstrap, qw(--partitions 16 --flush-idle-ms 50)
          or POSIX::_exit(127);
    }
    $running{$pid} = 1;
    return $pid;
}

sub ends {
    my ($pid) = @_;
    my $status;
    within(sub { waitpid($pid, WNOHANG) == $pid ? (($status = $?), 1) : 0 });
    delete $running{$pid} if defined $status;
    return $status;
}

sub start_all {
    my ($program) = @_;
    my @pids = map { start($program, $_) } 1 .. 3;
    for my $n (1 .. 3) {
        ok(within(sub { slurp_or_empty("$temp/n$n.log") =~ / ready nodes=3/ }), "n$n is ready") or diag(substr slurp_or_empty("$temp/n$n.log"), -1000);
    }
    return @pids;
}

sub cairn {
    my ($exit, $out, $err) = run_command([ bin('cairn'), '--endpoints', "127.0.0.1:$ports[0]", @_ ]);
    diag($err) if $exit;
    return $out;
}

# Checks that an older build exits with the reason, and leaves the data directories unchanged.
sub refuses {
    my ($program, $why) = @_;
    for my $n (1 .. 3) {
        my $before = checksums("$temp/n$n");
        is(ends(start($program, $n)), 1 << 8, "the older build doesn't start n$n");
        like(slurp_or_empty("$temp/n$n.log"), $why, 'and says why');
        is_deeply(checksums("$temp/n$n"), $before, 'no byte has changed');
    }
}

my @pids = start_all(bin('cairnd'));
cairn('put', "old/$_", "before $_") for 1 .. 20;
kill 'TERM', @pids;
is(ends($_), 0, 'stops') for @pids;

@pids = start_all($next);
is(cairn('get', 'old/7'), 'before 7', 'the newer build reads what the older one wrote');
ok(within(sub { 3 == grep { slurp_or_empty("$temp/n$_.log") =~ /event=feature_level now=$coming before=$known/ } 1 .. 3 }), 'all know the newer formats, and use them');
cairn('put', "new/$_", "after $_") for 1 .. 20;
sleep 0.5;    # wait for the idle flush, so that the store has newer records too
kill 'TERM', $pids[0];
is(ends($pids[0]), 0, 'one node stops in order');
kill 'KILL', @pids[ 1, 2 ];
ends($_) for @pids[ 1, 2 ];

refuses(bin('cairnd'), qr/can't start: .*the cluster uses feature level $coming, but this version of Cairn supports only up to $known: start a newer version/);

@pids = start_all($next);
is(cairn('get', $_->[0]), $_->[1], "$_->[0] is there") for [ 'old/20', 'before 20' ], [ 'new/20', 'after 20' ];
is(() = cairn('ls', '-R') =~ /^(?:new|old)\/\d/mg, 40, 'and so are all others');
kill 'TERM', @pids;
is(ends($_), 0, 'stops') for @pids;
done_testing();
