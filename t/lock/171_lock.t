#!/usr/bin/perl
# Shows that `cairn lock` admits one process at a time, even while a primary is killed. A holder
# that is paused for too long loses the lock: its command is terminated and its late writes are
# refused. The test also covers signals and exit statuses, and shows that no process of the command
# outlives the lock, whichever process is killed. t/lock/172_lock_terminal.t covers terminals.
#
# No lock has less than the default TTL of 10 seconds. It is renewed after a third of that, and the
# rest outlasts a stall and an election.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use POSIX ();
use Time::HiRes qw(time);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(try_cairn);

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--partitions', '16'], timeout => '30s');
$cluster->wait_settled;
my $folder = tempdir(CLEANUP => 1);
$ENV{CAIRN_ENDPOINTS} = $cluster->endpoints;
$ENV{PATH} = bin('cairn') =~ s{/[^/]*$}{}r . ":$ENV{PATH}";
sub slurp { open my $in, '<', "$folder/$_[0]" or return ''; local $/; return readline($in) // '' }

# Starts `cairn lock` with a shell command, in the background and in its own process group.
sub lock {
    my ($name, $script, @options) = @_;
    my $pid = fork // die;
    if ($pid == 0) {
        setpgrp;
        open STDERR, '>>', "$folder/errors" or die;
        chdir $folder or die;
        exec 'cairn', 'lock', @options, $name, '--', 'sh', '-c', $script or die;
    }
    return $pid;
}
sub status_of { waitpid $_[0], 0; return $? & 127 ? 'signal ' . ($? & 127) : $? >> 8 }
sub is_running { open my $stat, '<', "/proc/$_[0]/stat" or return 0; return (readline($stat) // ') Z') !~ /\) Z/ }

# --- Exit statuses and signals

is(status_of(lock('a', 'exit 7')), 7, "the command's status");
is((try_cairn('get', 'a'))[0], 3, 'the lock is given back');
my $first = lock('a', 'echo $$ > first; exec sleep 100');
wait_until('the first has it', sub { slurp('first') });
is(status_of(lock('a', 'true', '--wait', '0s')), 125, 'others hold it: 125');
is(status_of(lock('a', 'true', '--wait', '300ms')), 125, 'the same after a while');
kill 'TERM', $first;
is(status_of($first), 128 + 15, 'SIGTERM goes to the command');
is(status_of(lock('a', 'true', '--wait', '0s')), 0, 'then others can have it at once');
$first = lock('a', 'trap "echo bye > int; exit 3" INT; echo > second; while :; do sleep 0.05; done');
wait_until('it runs', sub { -e "$folder/second" });
kill 'INT', -$first;
is(status_of($first), 3, "Ctrl-C: the command decides how it ends");
is(slurp('int'), "bye\n", '... and can tidy up');
$first = lock('orphan', 'echo $$ > orphan; exec sleep 100');
wait_until('it runs', sub { slurp('orphan') });
kill 'KILL', $first;
status_of($first);
wait_until('the command ends with its guard', sub { !is_running(slurp('orphan') =~ s/\n//r) });
my $heir = lock('orphan', 'true', '--wait', '60s');    # waits beside the following steps
is((try_cairn('put', 'data', 'x'))[0], 0, 'a key that is no lock');
is(status_of(lock('data', 'true')), 125, '... can not be locked');
is(status_of(lock('a', 'cairn lock --shared b -- cairn lock --shared b -- true')), 0, 'a shared lock is shared');

# --- Child processes of the command

my $parts = 'sh -c "echo \$\$ > left; exec sleep 100" | sh -c "echo \$\$ > right; exec sleep 100"';
sub pipeline {
    unlink map { "$folder/$_" } 'left', 'right';
    my $pid = lock('parts', $_[0] // $parts);
    wait_until('both parts run', sub { slurp('left') && slurp('right') });
    return $pid;
}
sub parts_left { return scalar grep { is_running(slurp($_) =~ s/\n//r) } 'left', 'right' }
for my $signal ('TERM', 'INT') {
    my $pid = pipeline();
    kill $signal, $pid;
    status_of($pid);
    is(parts_left(), 0, "SIG$signal ends all parts of a pipeline before the lock is given back");
    is((try_cairn('get', 'parts'))[0], 3, '... and then it is');
}
my $killed = pipeline();
kill 'KILL', $killed;
status_of($killed);
wait_until('they end with `cairn lock`', sub { !parts_left() });
try_cairn('del', 'parts');    # instead of waiting for its TTL
$killed = pipeline();
try_cairn('del', 'parts');
is(status_of($killed), 125, 'a lock that is lost');
is(parts_left(), 0, 'ends them, too');
is(status_of(lock('parts', '(sleep 0.5; cairn get parts > later) & exit 6')), 6, "what runs in the background doesn't change the status");
like(slurp('later'), qr/^exclusive /, '... and has the lock until it ends');

# --- A holder that is paused for longer than its TTL

my $stopped = lock('job', <<'SH');
echo $$ > job; echo $CAIRN_FENCE > fence1
setsid sh -c 'echo > left-group; while [ ! -e go ]; do sleep 0.05; done
    cairn put result late --fence $CAIRN_FENCE; echo $? > late
    cairn del result --fence $CAIRN_FENCE; echo $? > late-del' &
cairn put result early --fence $CAIRN_FENCE && echo > early
exec sleep 100
SH
wait_until('it has written', sub { slurp('early') && slurp('left-group') });
is((try_cairn('get', 'result'))[1], 'early', 'a holder writes with its fence');
kill 'STOP', $stopped;
my $began = time;
is(status_of(lock('job', 'echo $CAIRN_FENCE > fence2; cairn put result second --fence $CAIRN_FENCE && cairn del result')), 0, 'the next one gets the lock');
timing_ok(time - $began, '<', 16, '... soon');
my $job = slurp('job') =~ s/\n//r;
timing_ok(0 + !!is_running($job), '==', 0, '... after the command of the first has ended');
ok(wait_until('its guard', sub { !is_running($job) }), 'the command of the first was killed, though nobody else could');
cmp_ok(slurp('fence2'), '>', slurp('fence1'), 'its fence is greater');
open my $go, '>', "$folder/go" or die;
kill 'CONT', $stopped;
is(status_of($stopped), 125, 'who was stopped has lost it');
wait_until('what had left the command tried to write', sub { slurp('late-del') });
is(slurp('late'), "4\n", 'its late write is refused, though the key was deleted meanwhile');
is(slurp('late-del'), "4\n", 'and a delete');
my (undef, undef, $refusal) = try_cairn('put', 'result', 'late', '--fence', slurp('fence1') =~ s/\n//r);
like($refusal, qr/ERR_FENCED/, 'a fence that is too old');
is((try_cairn('get', 'result'))[0], 3, 'nothing came of it');
is(status_of($heir), 0, 'a lock whose holder is gone ends by itself');

# --- In a transaction

my $late = slurp('fence1') =~ s/\n//r;
try_cairn('put', 'result', 'fenced', '--fence', $late + 1000);
for my $other (map { "with/$_" } 1 .. 4) {    # keys in the same partition and in others
    my ($exit, undef, $said) = try_cairn('txn', '--fence', $late, { input => "put\t$other\tx\nput\tresult\tlate\n" });
    is("$exit " . (try_cairn('get', $other))[0], '4 3', "nothing of a transaction that comes too late ($other)");
    like($said, qr/: result \(ERR_FENCED\)/, '... and it says which key');
    is((try_cairn('txn', '--fence', $late + 1000, { input => "put\t$other\tx\nttl\t$other\t1h\nput\tresult\tin time\n" }))[0], 0, 'one in time');
    unlike((try_cairn('ttl', $other))[1], qr/never/, '... may say when a key ends');
    is((try_cairn('put', $other, 'x', '--fence', $late))[0], 4, '... and is remembered by all of its keys');
}
is((try_cairn('txn', { input => '{"then": [{"key": "json", "value": "x", "ttl": "1h"}]}' }))[0], 0, 'the same as JSON');
unlike((try_cairn('ttl', 'json'))[1], qr/never/, 'with a time to live');

# --- Mutual exclusion while a primary is killed

my ($workers, $rounds) = (4, 6);
try_cairn('put', 'count', '0');
my $primary = $cluster->primary_of('counter');
# Without the killed node, a stall stops all writes, and is followed by another election.
my @workers = map { my $number = $_; lock("worker/$number", <<"SH", '--ttl', '30s') } 1 .. $workers;
for i in \$(seq $rounds); do
    cairn lock counter --timeout 30s --ttl 30s -- sh -c 'n=\$(cairn get --timeout 30s count) &&
        cairn put --timeout 30s count \$((n + 1)) --fence \$CAIRN_FENCE > /dev/null' || echo failed >> failures
done
SH
wait_until('the first increment', sub { (try_cairn('get', 'count'))[1] });
$cluster->kill9($primary);
is(status_of($_), 0, 'a worker has ended') for @workers;
is((try_cairn('get', 'count'))[1], $workers * $rounds, 'no increment is lost') or diag slurp('failures'), slurp('errors');
$cluster->start($primary);
done_testing;
