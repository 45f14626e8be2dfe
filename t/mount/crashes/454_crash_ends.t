#!/usr/bin/perl
# Shows that a mount leaves no caller hanging: when its worker dies during an outage
# or while it invalidates names, after five crashes, and when the keeper is killed or stopped.
# Neither does a mount with -o norecover.
#
# Tier: slow
use strict;
use warnings;
use File::Temp qw(tempdir);
use Test::More;
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Crashes;
use Cairn::Mount qw(read_bytes);
use Cairn::Short qw(cairn transcript);

my $cluster = start_cluster();
my $other   = plain_mount();
my $local   = tempdir(CLEANUP => 1);
cairn('put', $_, $_) for qw(f uncached unlisted/f);

# Starts a command, and returns when it is waiting for the mount.
sub blocked {
    my ($log, @command) = @_;
    my $pid = start_session("$local/$log", @command);
    wait_until("@command to wait", sub { read_bytes("/proc/$pid/stat") =~ /\($command[0]\) [SD]/ });
    return $pid;
}

sub is_dead {
    my ($mount) = @_;
    like(transcript([ 'cat', $mount->path('f') ]), qr/not connected|connection abort/, 'calls fail');
    ok(Cairn::Mount::detach($mount->root), 'umount removes the dead mount');
}

subtest 'a crash during an outage' => sub {
    my ($hard, $soft, $leaving) = map { Cairn::Crashes->new(@$_) } [],
        [ options => 'soft,timeout=2s' ], [ options => 'timeout=2s' ];
    is($hard->script('df . >/dev/null; cat f'), 'f', 'the mount works');
    my $mode = $hard->script('stat -c %a .');
    $cluster->kill9(1);
    my $reader = blocked('reader', 'cat', $hard->path('uncached'));
    my $doomed = blocked('doomed', 'cat', $hard->path('unlisted/f'));
    $_->crash for $hard, $soft, $leaving;
    kill 'KILL', $doomed;
    is(await_exit($doomed), 9, 'a caller from before the crash can be killed');
    is($hard->script('df . >/dev/null; stat -c %a .'), $mode, 'df and stat of the root answer');
    like($soft->script('cat uncached'), qr{Input/output error}, 'with -o soft, a call times out');
    is($leaving->unmount, 0, 'a mount can end');
    $cluster->start(1);
    $cluster->wait_ready;
    is(await_exit($reader) . read_bytes("$local/reader"), '0uncached', 'a read from before the crash ends with the outage');
    ok(wait_until('a read', sub { $soft->script('cat f') eq 'f' }), 'the other mount works too');
    is($_->unmount, 0, 'the mount ends normally') for $hard, $soft;
};

# Forks a process that removes the directory once it gets SIGCONT.
sub prepare_rmdir {
    my ($path) = @_;
    my $pid = fork // die "fork: $!";
    if ($pid == 0) {
        kill 'STOP', $$;
        POSIX::_exit(rmdir($path) ? 0 : 1);
    }
    waitpid $pid, POSIX::WUNTRACED;
    return $pid;
}

# An rmdir has its directory's lock while it waits for the paused node. A thread of the worker waits
# unkillably for that lock, to invalidate a name that another host is removing. So the worker cannot
# exit until somebody answers the rmdir. Returns the pid of that caller.
my $attempts;

sub block_invalidation {
    my ($mount) = @_;
    my $worker = $mount->pid;
    return wait_until('a blocked invalidation', sub {
        my $name = 'd' . ++$attempts;
        mkdir $mount->path($name, $_) or die "mkdir: $!" for '', qw(mine theirs);
        my ($caller, $rival) = map { prepare_rmdir($_) } $mount->path($name, 'mine'), $other->path($name, 'theirs');
        stat $mount->path($name, 'theirs') and sleep 0.05 for 1 .. 5;
        kill 'STOP', $worker;
        kill 'CONT', $caller, $rival;
        sleep 0.15;    # for the recall to be sent, well within the lease
        $cluster->pause(1);
        kill 'CONT', $worker;
        sleep 1;
        return $caller if grep { read_bytes($_) =~ /\) D / } glob "/proc/$worker/task/*/stat";
        $cluster->resume(1);
        await_exit($_) for $caller, $rival;
        return 0;
    }, 120);
}

sub ends_cleanly {
    my ($caller, $worker) = @_;
    is(await_exit($caller) & 127, 0, 'the waiting call returns');
    ok(wait_until('the worker to end', sub { !grep { !is_gone(s{/proc/}{}r) } glob "/proc/$worker/task/*" }), 'no thread of the worker remains');
    $cluster->resume(1);
}

for my $signal (qw(KILL ABRT SEGV)) {
    subtest "SIG$signal during an invalidation" => sub {
        my $mount   = Cairn::Crashes->new(options => 'ac');
        my @blocked = (block_invalidation($mount), $mount->worker);
        $mount->crash($signal);
        $cluster->resume(1);    # If the call is still at its lookup, the next worker repeats that.
        ends_cleanly(@blocked);
        is($mount->script('cat f'), 'f', 'the mount works');
        is($mount->unmount, 0, 'and ends normally');
    };
}

subtest 'the fifth crash in a minute, during an invalidation' => sub {
    my ($mount, $caller);
    wait_until('four crashes in good time', sub {
        $cluster->resume(1);
        $mount = Cairn::Crashes->new(options => 'ac');
        my $began = time;
        $mount->crash for 1 .. 4;
        $caller = block_invalidation($mount);
        return time < $began + 45;
    }, 240);
    my $worker = $mount->worker;
    kill 'ABRT', $worker;
    ends_cleanly($caller, $worker);
    is($mount->reap, 1, 'the keeper gives up');
    is_dead($mount);
};

subtest 'a killed keeper, during an invalidation' => sub {
    my $mount   = Cairn::Crashes->new(options => 'ac');
    my @blocked = (block_invalidation($mount), $mount->worker);
    kill 'KILL', $mount->keeper;
    $mount->reap;
    ends_cleanly(@blocked);
    is_dead($mount);
};

subtest 'both processes are killed during an invalidation' => sub {
    my $mount   = Cairn::Crashes->new(options => 'ac');
    my @blocked = (block_invalidation($mount), $mount->worker);
    kill 'STOP', $mount->keeper;
    kill 'KILL', $blocked[1], $mount->keeper;
    ends_cleanly(@blocked);
    $mount->reap;
    is_dead($mount);
};

for my $signal (qw(KILL ABRT)) {
    subtest "SIG$signal during an invalidation, with -o norecover" => sub {
        my $mount   = Cairn::Mount->new(source => $cluster->endpoints, options => 'ac,norecover', launcher => [qw(prlimit --core=0)]);
        my @blocked = (block_invalidation($mount), $mount->pid);
        kill $signal, $mount->pid;
        ends_cleanly(@blocked);
        $mount->reap;
        is_dead($mount);
    };
}

subtest 'SIGTERM for the keeper, after a crash' => sub {
    my $mount = Cairn::Crashes->new(options => 'writeback');
    $mount->crash;
    is($mount->script('mkdir late; echo last >late/f'), '', 'a deferred write');
    kill 'TERM', $mount->keeper;
    is($mount->reap, 0, 'the keeper exits');
    ok(!Cairn::Mount::is_mounted($mount->root), 'it has unmounted');
    is(cairn(qw(get late/f)), "last\n", 'the write is stored');
};

subtest 'cairn umount, right after a crash' => sub {
    my $mount = Cairn::Crashes->new;
    is($mount->script('cat f'), 'f', 'the mount works');
    $mount->crash;
    is(transcript([ bin('cairn'), 'umount', $mount->root ]), '', 'it succeeds');
    is($mount->reap, 0, 'the keeper exits');
};

done_testing;
