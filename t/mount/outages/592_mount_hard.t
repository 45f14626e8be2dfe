#!/usr/bin/perl
# Shows that an outage of all nodes is only a delay. git, make, rsync, SQLite and flock
# loops run on two mounts without an error, while the nodes are first killed and then paused. A lock
# stays with its holder although a rival waits for it. With -o hard, mounting waits too, and only
# a fatal signal ends a waiting call.
#
# OUTAGE_SECONDS=120 lengthens each outage. The default exceeds the 12 seconds after which a silent
# host loses its locks.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use File::Temp qw(tempdir);
use List::Util qw(max);
use POSIX qw(WNOHANG);
use Time::HiRes qw(sleep time);
use Cairn::Cluster qw(bin wait_until);
use Cairn::Mount qw(read_bytes write_bytes);
use Cairn::Short qw(transcript);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $outage_seconds = $ENV{OUTAGE_SECONDS} // 20;
my $cluster        = Cairn::Cluster->new(nodes => 3, args => [qw(--partitions 16)]);
my %settings       = (source => $cluster->endpoints);
my %mounts         = map { $_ => Cairn::Mount->new(%settings) } qw(a b);
my $local          = $ENV{LOCAL} = tempdir(CLEANUP => 1);
@ENV{qw(GIT_CONFIG_GLOBAL GIT_CONFIG_SYSTEM)} = ("$local/gitconfig", '/dev/null');
write_bytes("$local/gitconfig", "[user]\nname = T\nemail = t\@example.com\n[init]\ndefaultBranch = main\n");
delete @ENV{qw(MAKEFLAGS MFLAGS MAKELEVEL)};

# A mount that is started, and not waited for. Only an explicit `hard` makes mounting wait.
package StartingMount {
    our @ISA = 'Cairn::Mount';
    sub mount { $_[0]->spawn(::bin('cairn-fuse'), qw(-f -o hard), $_[0]{source}, $_[0]->root) }
}

# --- Programs in the background. Each has a name, and its output is in $local/NAME.

my %pids;
END { kill 'KILL', map { -$_ } values %pids }

sub start {
    my ($name, $host, @command) = @_;
    write_bytes("$local/$name", '');
    $pids{$name} = fork // die "fork: $!";
    return if $pids{$name};
    setpgrp;
    $ENV{HOST} = $host;
    open STDOUT, '>>', "$local/$name" and open STDERR, '>&', \*STDOUT and chdir $mounts{$host}->root and exec @command;
    POSIX::_exit(127);
}

sub output { return read_bytes("$local/$_[0]") }

# Returns a program's wait status, or "waits" if it has not ended within that many seconds.
sub status {
    my ($name, $seconds) = @_;
    my $has_ended = sub { waitpid($pids{$name}, WNOHANG) > 0 && [$?] };
    my $status    = eval { wait_until($name, $has_ended, $seconds) } or return 'waits';
    delete $pids{$name};
    return $status->[0];
}

sub shell {
    my ($mount, $script) = @_;
    return transcript([ 'sh', '-ec', "cd \"\$0\"; $script", $mount->root ], timeout => 120);
}

# --- The loops. Each prints the number of every round that it has finished, and nothing else.

sub shell_loop {
    return ('sh', '-ec', qq{n=0; until [ -e "\$LOCAL/stop" ]; do n=\$((n + 1)); $_[0]; echo \$n; sleep 0.5; done});
}

sub sqlite_loop { return (qw(python3 -c), <<'END', @_) }
import os, sqlite3, sys, time
writer, reader = (sqlite3.connect(sys.argv[1], timeout=3600, isolation_level=None) for _ in "wr")
writer.execute("PRAGMA journal_mode = " + sys.argv[2])
writer.execute("CREATE TABLE IF NOT EXISTS t (n INTEGER PRIMARY KEY, host, padding)")
rounds = 0
while not os.path.exists(os.environ["LOCAL"] + "/stop"):
    writer.execute("BEGIN IMMEDIATE")
    writer.execute("INSERT INTO t SELECT count(*), ?, randomblob(500) FROM t", [os.environ["HOST"]])
    time.sleep(0.3)
    writer.execute("COMMIT")
    rounds += 1
    assert reader.execute("SELECT count(*) FROM t WHERE host = ?", [os.environ["HOST"]]).fetchall() == [(rounds,)]
    print(rounds, flush=True)
    time.sleep(0.5)
reader.close()
writer.close()
END

my @git = shell_loop('echo $n >>git-$HOST/list; git -C git-$HOST add list; git -C git-$HOST commit -qm $n;'
        . ' git -C git-$HOST push -q ../shared.git HEAD:refs/heads/$HOST');
my @flock = shell_loop(q{flock counter.lock sh -ec 'read n <counter; sleep 0.2; echo $((n + 1)) >counter'});
my %loops = (
    'git-a'      => \@git,
    'git-b'      => \@git,
    'flock-a'    => \@flock,
    'flock-b'    => \@flock,
    'rollback-a' => [ sqlite_loop('rollback.db', 'delete') ],
    'rollback-b' => [ sqlite_loop('rollback.db', 'delete') ],
    'wal-a'      => [ sqlite_loop('wal.db', 'wal') ],
    'make-a'     => [ shell_loop('echo $n >make/input; make -s -j2 -C make; [ "$(cat make/all)" = "$n 1 $n 2" ]') ],
    'rsync-b'    => [ shell_loop('(cd "$LOCAL/tree"; seq $n 9999 >d/$n; rm -f d/$((n - 3)); seq $n >list);'
        . ' rsync -a --delete "$LOCAL/tree/" copy') ],
);

sub rounds { return output($_[0]) =~ /.*^(\d+)$/ms ? $1 : 0 }

sub loops_advance {
    my ($when) = @_;
    my %before = map { $_ => rounds($_) } keys %loops;
    my @behind;
    my $has_failed = sub { output($_[0]) =~ /[^\d\n]/ };
    eval { wait_until('the loops', sub { !grep { !$has_failed->($_) } @behind = grep { rounds($_) < $before{$_} + 2 } sort keys %loops }, 120) };
    is("@behind", '', "every loop advances $when") or diag map { "$_: " . output($_) } @behind;
}

mkdir $_ or die "$_: $!" for "$local/tree", "$local/tree/d", $mounts{a}->path('make');
write_bytes($mounts{a}->path('make/Makefile'), <<'END' =~ s/^ +/\t/mgr);
all: 1.part 2.part
    echo $$(cat $^) >$@.tmp && mv $@.tmp $@
%.part: input
    { cat $<; sleep 0.2; echo $*; } >$@
END
is(shell($mounts{a}, 'echo 0 >counter; git init -q --bare --template= shared.git; for h in a b; do git init -q --template= git-$h; done'),
    '', 'the files are prepared');
start($_, substr($_, -1), @{ $loops{$_} }) for sort keys %loops;
loops_advance('before the outages');

# --- Single calls. Each opens a file and writes to it, and makes its call once the outage has begun.
# Each has its own directory, because no signal ends the kernel's wait for a directory's lock.

my %calls = (
    open  => 'open my $other, "<", "missing" or $!{ENOENT}',
    mkdir => 'mkdir "new"',
    flock => 'flock $file, 2',
    fsync => '$file->sync',
    close => 'close $file',
);

sub start_call {
    my ($name, $call) = @_;
    start($name, 'b', $^X, '-MIO::Handle', '-e', <<"END", $name);
my \$name = shift;
\$SIG{USR1} = sub { };
mkdir \$name and chdir \$name and open my \$file, '>', 'file' or die "\$name: \$!";
syswrite \$file, 'data' and syswrite STDOUT, "ready\\n" or die "write: \$!";
select undef, undef, undef, 0.1 until -e "\$ENV{LOCAL}/outage";
$calls{$call} or die "$call: \$!";
END
}

sub outage {
    my ($kind, $stop, $resume) = @_;
    start("$kind-holder", 'a', qw(flock), "$kind.lock", qw(sh -ec),
        qq{exec 3>>$kind.order; echo before >&3; echo ready; until [ -e "\$LOCAL/release" ]; do sleep 0.1; done; echo after >&3});
    wait_until('the holder', sub { output("$kind-holder") });
    start("$kind-rival", 'b', qw(sh -ec), "exec 9>>$kind.lock; echo ready; flock 9; echo rival >>$kind.order");
    my @patient = map {"$kind-$_"} sort keys %calls;
    my @doomed  = map { ("$_-TERM", "$_-KILL") } @patient;
    start_call($_, (split /-/)[1]) for @patient, @doomed;
    wait_until("$_ to be ready", sub { output($_) }) for "$kind-rival", @patient, @doomed;
    sleep 1;    # the rival asks

    $cluster->$stop($_) for $cluster->nodes;
    my $end = time + $outage_seconds;
    my ($late, $unwanted) = map { StartingMount->new(%settings) } 1, 2;
    sleep 2;    # the leases end
    write_bytes("$local/outage", '');
    sleep 7;    # the default timeout passes
    is(join(' ', grep { status($_, 0) ne 'waits' } @patient, @doomed), '', 'calls wait');
    kill 'USR1', grep {defined} @pids{@patient};
    kill((split /-/)[2], $pids{$_} // ()) for @doomed;
    my $deadline = time + 10;
    is(status($_, max(0, $deadline - time)), /TERM/ ? 15 : 9, "$_: the signal ends the program") for grep { $pids{$_} } @doomed;
    kill 'TERM', $unwanted->pid;
    ok(defined eval { $unwanted->reap } && !Cairn::Mount::is_mounted($unwanted->root), 'a signal ends the wait for mounting');
    sleep max(0, $end - time);
    is(waitpid($late->pid, WNOHANG), 0, 'mounting waits') or diag $late->log_text;
    $cluster->$resume($_) for $cluster->nodes;

    is(status($_, 120) . ' ' . output($_), "0 ready\n", "$_ succeeds, despite a signal that it handles") for grep { $pids{$_} } @patient;
    loops_advance('after the outage');
    is(status("$kind-rival", 0), 'waits', 'the rival still waits');
    write_bytes("$local/release", '');
    is(status($_, 60) . ' ' . output($_), "0 ready\n", "$_ succeeds") for grep { $pids{$_} } "$kind-holder", "$kind-rival";
    unlink "$local/outage", "$local/release";
    wait_until('the waiting mount to stand', sub { Cairn::Mount::is_mounted($late->root) }, 60);
    is(shell($late, "cat $kind.order"), "before\nafter\nrival\n", 'the new mount sees that the holder finished first');
    is($late->unmount, 0, 'umount');
}

subtest 'the nodes are killed' => \&outage, killed => qw(kill9 start);
subtest 'the nodes are paused' => \&outage, paused => qw(pause resume);

write_bytes("$local/stop", '');
is(status($_, 120) . (output($_) =~ s/^\d+\n//mgr), '0', "$_ ends without an error after " . rounds($_) . ' rounds') for sort keys %loops;

# --- The results, as a third host sees them

my $third = Cairn::Mount->new(%settings);
is(shell($third, 'cat counter'), rounds('flock-a') + rounds('flock-b') . "\n", 'the counter has every increment');
is(shell($third, 'cat make/all'), sprintf("%1\$d 1 %1\$d 2\n", rounds('make-a')), "make's target is current");
is(shell($third, 'diff -r "$LOCAL/tree" copy'), '', "rsync's copy is exact");
is(shell($third, "git -C $_ fsck --strict --no-dangling 2>&1 | sed /^notice:/d"), '', "$_ is intact") for qw(shared.git git-a git-b);
is(shell($third, "git -C shared.git rev-list --count $_; git -C shared.git show $_:list"),
    join('', map {"$_\n"} rounds("git-$_"), 1 .. rounds("git-$_")), "every commit of host $_ was pushed") for qw(a b);
my $query = 'import sqlite3, sys; print(*sqlite3.connect(sys.argv[1]).execute('
    . '"SELECT count(*), (SELECT * FROM pragma_integrity_check) FROM t").fetchone())';
is(shell($third, "python3 -c '$query' rollback.db"), rounds('rollback-a') + rounds('rollback-b') . " ok\n", 'SQLite has every row');
is(shell($third, "python3 -c '$query' wal.db"), rounds('wal-a') . " ok\n", 'also in WAL mode');

unlike($mounts{$_}->log_text, qr/locks lost|changes (lost|saved)/, "mount $_ gave nothing up") for qw(a b);
is($_->unmount, 0, 'umount') for $third, values %mounts;
done_testing;
