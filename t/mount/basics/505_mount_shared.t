#!/usr/bin/perl
# Shows that no write is lost when two hosts and several processes use a file at once. Two mounts of
# one cluster stand for the two hosts. Every result must be one that a local disk could give, or a
# safer one.
#
# Tier: slow
use strict;
use warnings;
use Test::More;
use Fcntl;
use File::Temp;
use IO::Handle;
use IO::Select;
use POSIX ();
use Time::HiRes qw(time sleep);
use Cairn::Cluster qw(wait_until);
use Cairn::Mount qw(read_bytes write_bytes names error_of);
use Cairn::Timing qw(timing_ok);
use Cairn::Short qw(opened transcript);

plan skip_all => 'no /dev/fuse here' unless -e '/dev/fuse';

my $cluster = Cairn::Cluster->new(nodes => 3, args => ['--value-bytes', '8MiB']);
my ($m, $n) = map { Cairn::Mount->new(source => $cluster->endpoints) } 1, 2;
$ENV{M} = $m->root;
$ENV{N} = $n->root;

# The shell function `begin FILE COMMAND` starts a program that writes to the file and keeps it open
# until `finish`.
my $functions = <<'END';
begin() {
    local ready; ready=$(mktemp -u)
    (eval "$2"; : >"$ready"; exec sleep 60) >"$1" & writer=$!
    until [ -e "$ready" ]; do sleep .01; done
    rm "$ready"
}
finish() { kill $writer; wait $writer 2>/dev/null || true; }
END

# Runs a shell command. Returns its stdout and stderr, followed by "exit N" if it failed.
sub sh {
    my ($command) = @_;
    return transcript(['bash', '-c', $functions . $command]);
}

sub stored { my ($exit, $out) = $cluster->cairn('get', @_); return $exit eq '0' ? $out : "exit $exit"; }

sub next_bytes {
    my ($file) = @_;
    my $bytes = '';
    while (sysread $file, $bytes, 65536, length $bytes) { }
    return $bytes;
}

# --- A service's log is followed from another host. This takes five seconds, so the result is
#     checked at the end.
my $service = opened($m->path('service'), O_WRONLY | O_CREAT | O_APPEND);
syswrite $service, "started\n";
my $replacing = do { write_bytes($m->path('whole'), 'old'); opened($m->path('whole'), O_WRONLY | O_TRUNC) };
syswrite $replacing, 'half';
my $new = opened($m->path('report'), O_WRONLY | O_CREAT | O_TRUNC);
syswrite $new, 'first page';
my $written = time;
# A child process measures when the log appears there. It inherits the open files and then exits,
# which must have no effect on them.
pipe my $found, my $finder or die;
if (!(my $child = fork // die)) {
    sleep 0.1 while read_bytes($n->path('service')) ne "started\n" && time < $written + 30;
    syswrite $finder, sprintf '%.1f', time - $written;
    POSIX::_exit(0);
}
close $finder;

# --- A program that calls execve closes its files
is(sh('for run in $(seq 10); do for who in 1 2 3 4; do perl -e \'open F, ">", "$ENV{M}/exec$ARGV[0]" or die; syswrite F, $ARGV[1]; exec "true"\' $who $run & done; wait; done
    cat $M/exec?'), '10101010', 'execve closes files');

# --- Two hosts create the same file
is(sh('exec 7>> $M/log; sleep .1; echo hello >> $N/log; exec 7>&-; cat $M/log'), "hello\n", 'a handle that wrote nothing erases nothing');
is(sh('exec 7> $M/log2; sleep .1; echo hello >> $N/log2; exec 7>&-; cat $M/log2'), "hello\n", 'one that would truncate neither');
is(sh('for i in $(seq 15); do touch $M/t$i & echo data > $N/t$i; wait; cat $N/t$i; done | uniq -c | tr -s " "'), " 15 data\n", 'touch beside a writer');
is(sh('for i in $(seq 10); do echo A$i >> $M/new$i & echo B$i >> $N/new$i; wait; done; cat $N/new? $M/new10 | sort -u | wc -l'), "20\n", 'appending to a file that neither had');
is(sh('for i in $(seq 10); do echo AA > $M/or$i & echo B > $N/or$i; wait; cat $M/or$i; done | grep -cv "^AA$\|^B$"'), "0\nexit 1", 'of two that replace one wins, whole');
SKIP: {
    skip 'no python3', 1 if sh('python3 -c 1') ne '';
    my $writer = 'import logging,sys; logging.basicConfig(filename=sys.argv[1], format="%(message)s"); [logging.error("%s %d", sys.argv[2], i) for i in range(50)]';
    is(sh("for w in 1 2 3 4; do [ \$((w % 2)) = 0 ] && at=\$M || at=\$N; python3 -c '$writer' \$at/day \$w & done; wait; sort -u \$M/day | wc -l"), "200\n",
        "four loggers open the day's file");
}

# --- Files are replaced atomically. seen() returns what another host has read meanwhile. The command
#     finds that in the file $SEEN.
sub seen {
    my ($key, $command) = @_;
    write_bytes($m->path($key), "old\n");
    my $in = File::Temp->new;
    local $ENV{SEEN} = "$in";
    pipe my $stop, my $go or die;
    pipe my $started, my $start or die;
    my $watcher = fork // die;
    if ($watcher == 0) {
        close $go;
        my ($last, $is_last) = ('', 0);
        while (1) {
            my $now = read_bytes($n->path($key)) =~ tr/\n/|/r;
            syswrite $in, "$now " if $now ne $last;
            $last = $now;
            close $start if $start;
            undef $start;
            last if $is_last;
            $is_last = IO::Select->new($stop)->can_read(0);
        }
        POSIX::_exit(0);
    }
    close $start;
    sysread $started, my $nothing, 1;
    my $said = sh($command);
    my $after = stored($key) =~ tr/\n/|/r;
    close $go;
    waitpid $watcher, 0;
    my $seen = read_bytes("$in");
    return $said . join ' ', $seen =~ s/ $//r, "then $after";
}
is(seen('shell', '{ echo head; /bin/echo middle; sleep .1; echo tail; } > $M/shell'), 'old| head|middle|tail| then head|middle|tail|', 'a shell and its children write a file');
is(sh('exec 7>$M/copies; echo a >&7; cat $N/copies; exec 8>&7 7>&-; echo b >&8; cat $N/copies'), "a\na\nb\n", 'each close of a copied descriptor stores the file');
is(seen('killed', '(bash -c "exec > \$M/killed; echo half; kill -9 \$\$"; true) 2>/dev/null; until grep -q half $M/killed; do sleep .02; done'), "old| half| then half|", 'a process that is killed leaves what it wrote');
is(seen('apart', '{ echo a; (echo b >> $M/apart); /bin/true; } >$M/apart'), 'old| a|b| then a|b|', 'children that close nothing else');
is(sh('head -c 9000000 /dev/zero 2>/dev/null > $M/shell; cat $M/shell'), "head\nmiddle\ntail\n", 'what is too large leaves the old file');
like(sh('head -c 9000000 /dev/zero > $M/toolarge; ls $M/toolarge'), qr/No such file/, 'or none');

# The same holds on the writer's host.
is(sh('echo old > $M/own; { echo new; cat $M/own; } > $M/own2; cat $M/own2'), "new\nold\n", 'a file is read while another is written');
is(sh('echo old > $M/own; (exec > $M/own; echo new; cat $M/own >&2; stat -c "%s %h" $M/own >&2)'), "new\n4 1\n", 'a program reads what it has written');
is(sh('echo old > $M/own; begin $M/own "echo new"; rm $M/own; finish; ls $M/own'), "exit 2" =~ s/^/ls: cannot access '$ENV{M}\/own': No such file or directory\n/r, 'what is deleted meanwhile stays deleted');
is(sh('echo old > $M/own; begin $M/own "echo new"; mv $M/own $M/moved; finish; cat $M/moved; ls $M/own 2>/dev/null'), "new\nexit 2", 'what is moved meanwhile goes on');
is(sh('(for i in $(seq 60); do echo x > $M/busy; done) & for i in $(seq 60); do cat $M/busy $N/busy; done 2>&1 | sort | uniq -c | grep -cv " x$\|No such"; wait'), "0\n", 'never nothing, never an error');

is(seen('orphan', 'sh -c "(until grep -q early $SEEN; do sleep .02; done; echo late) & echo early" > $M/orphan; until grep -q late $SEEN; do sleep .02; done'),
    "old| early| early|late| then early|late|", 'a process whose parent is gone');

# Everybody on that host reads the new contents at once, as on a disk.
is(sh('echo old > $M/own; begin $M/own "echo new"; cat $M/own; finish; cat $M/own'), "new\nnew\n", 'others read what is being written');
is(sh('echo old > $M/own; exec 7<$M/own; echo newer > $M/own; cat <&7'), "newer\n", 'and so do those who have it open');

# Locks work between all processes that open a file on one host, however they open it.
my $taker = 'import fcntl,sys; f=open(sys.argv[1],chr(119)); fcntl.flock(f,fcntl.LOCK_EX|fcntl.LOCK_NB); print(4)';
is(sh('echo old > $M/lock; exec 8>$M/lock; flock -n 8; echo $$ >&8
    (flock -n 9 && echo 1) 9>$M/lock; flock -n $M/lock echo 2; (flock -n 9 && echo 3) 9>>$M/lock; python3 -c "' . $taker . '" $M/lock 2>/dev/null
    exec 8>&-; flock -n $M/lock echo free'), "free\n", 'a lock keeps out all others on its host');

# Each round has its own time limit.
my $round = 'rm -f $M/new.lock $M/count; for who in 1 2 3 4; do (for i in 1 2 3; do
    (flock 9; read -r n <$M/count; echo $((n + 1)) >$M/count) 9>$M/new.lock 2>/dev/null; done) & done; wait; cat $M/count';
is(join('', map { sh($round) } 1 .. 8), "12\n" x 8, 'also while it is being made by several at once');

# --- Readers keep their version
for my $how (['by rename', sub { write_bytes($m->path('next'), $_[0]) == 1 && rename $m->path('next'), $m->path('read') }], ['by writing', sub { write_bytes($m->path('read'), $_[0]) }]) {
    my ($name, $replace) = @$how;
    $replace->('a' x 300_000);
    my $file = opened($n->path('read'), O_RDONLY);
    sysread $file, my $begin, 100_000;
    $replace->('bb' x 300_000);
    is(length read_bytes($n->path('read')), 600_000, "replaced $name elsewhere: who opens it now gets the new version");
    names($n->root);
    is(-s $n->path('read'), 600_000, 'and its size');
    my $rest = next_bytes($file);
    ok($rest eq 'a' x 200_000, 'a reader goes on with the old one') or diag length $rest, substr $rest, -1;
    is(join(' ', (stat $file)[3, 7]), ($name eq 'by rename' ? 0 : 1) . ' 300000', 'with its size, and the link count of a disk');
}
{
    my $file = opened($n->path('log'), O_RDONLY);
    is(next_bytes($file), "hello\n", 'a log is read to its end');
    sh('echo more >> $M/log');
    is(next_bytes($file), "more\n", 'lines appended elsewhere follow');
    my $missed = grep { write_bytes($m->path('log'), "$_\n", O_WRONLY | O_APPEND); next_bytes($file) ne "$_\n" } 1 .. 20;
    is($missed, 0, 'however soon the reader looks');
    write_bytes($m->path('log'), "hello\nmore\n");
    $file = opened($n->path('log'), O_RDONLY);
    next_bytes($file);
    sh('echo again >> $N/log; cat $N/log >/dev/null; echo and again >> $M/log');
    sleep 0.02;    # a size that was just fetched is cached this long
    is(next_bytes($file), "again\nand again\n", 'and from both');
    $cluster->cairn('del', 'log');
    is((stat $file)[7], 27, 'deleted elsewhere it can still be asked');
    sysseek $file, 0, 0;
    is(next_bytes($file), "hello\nmore\nagain\nand again\n", 'and read');
    is(write_bytes($n->path('log'), 'new'), 1, 'a new one of that name');
    sysseek $file, 0, 0;
    is(length next_bytes($file), 27, 'changes nothing for it');
    is(stored('log'), 'new', 'and is stored');
}

# --- New and removed files
is(sh('begin $M/both true; printf stored >$N/both; cat $M/both; finish; cat $M/both'), 'storedstored',
    'a new file that nothing was written to hides no other that is stored meanwhile');
is(sh('echo kept >$M/gone; exec 5<$M/gone; exec 7>>$M/gone; rm $N/gone; ls $M >/dev/null; cat <&5'), "kept\n",
    'deleted elsewhere while somebody here could write: readers go on');
is(sh('echo kept >$M/gone; exec 5<$M/gone; rm $M/gone; cat /dev/fd/5'), "kept\n", 'what has no name any more is opened again through /proc');
write_bytes($m->path('anew'), "a longer one\n");
is(sh(q{python3 -c '
import mmap, sys
with open(sys.argv[1], "rb") as f: print(mmap.mmap(f.fileno(), 0, access=mmap.ACCESS_READ)[:3].decode())
with open(sys.argv[1], "r+b") as f:
    m = mmap.mmap(f.fileno(), 0); m[0:1] = b"A"; f.seek(1); f.write(b"N"); f.flush(); print(m[:3].decode()); f.seek(0); print(f.read(3).decode())
' $M/anew}), "a l\nANl\nANl\n", 'files are mapped, and maps and reads agree');

{
    write_bytes($m->path('anew'), 'a longer text');
    my $file = opened($m->path('anew'), O_WRONLY | O_TRUNC);
    is(sysseek($file, 0, 2), '0 but true', 'a file that is written anew ends where it begins');
    syswrite $file, 'new';
    close $file;
    is(stored('anew'), 'new', 'and gets no zeros in front');
}

# --- Another host gives a new file's name to a different file before the creator writes
{
    my $made = opened($m->path('made'), O_WRONLY | O_CREAT | O_EXCL);
    write_bytes($n->path('arriving'), 'a longer text');
    rename $n->path('arriving'), $n->path('made') or die;
    sleep 0.02;
    is(-s $m->path('made'), 13, 'another host moves a file over a new one');
    is(error_of(sub { defined syswrite $made, 'short' }), 'ESTALE', 'whose maker hears of it');
    close $made;
    is(stored('made'), 'a longer text', 'and writes nothing into the other');
}

# --- A log that another host rotates
{
    my $log = opened($m->path('rotated'), O_WRONLY | O_CREAT | O_APPEND);
    syswrite $log, "1\n";
    $log->sync;
    rename $n->path('rotated'), $n->path('rotated.1') or die;
    write_bytes($n->path('rotated'), "new\n");
    syswrite $log, "2\n";
    ok(close $log, 'a log is rotated elsewhere');
    is(stored('rotated.1'), "1\n2\n", 'later lines follow it');
    is(stored('rotated'), "new\n", 'and the new one is left alone');

    my $reader = opened($n->path('rotated'), O_RDONLY);
    is(next_bytes($reader), "new\n", 'a log is followed');
    sh('echo last >> $M/rotated; mv $M/rotated $M/rotated-2; echo newest > $M/rotated');
    is((stat $reader)[7], 9, 'whoever follows it sees that it grew before it was rotated');
    is(next_bytes($reader), "last\n", 'and gets its last line');
    sh('echo later >> $M/rotated-2');
    is((stat $reader)[7], 15, 'what comes even later');
    is(next_bytes($reader), "later\n", 'follows');
    is(read_bytes($n->path('rotated')), "newest\n", 'the name is that of the new log');
}

# --- The same without a pause, and where two keys are likely to have the same version number
{
    my @sizes;
    for my $name (map { "quick$_" } 1 .. 100) {
        write_bytes($n->path($name), "new\n");
        my $reader = opened($n->path($name), O_RDONLY);
        next_bytes($reader);
        write_bytes($m->path($name), "last\n", O_WRONLY | O_APPEND);
        rename $m->path($name), $m->path("$name-2") or die;
        push @sizes, (stat $reader)[7];
    }
    is("@{[ grep { $_ != 9 } @sizes ]}", '', 'fstat right behind a read sees what came before the rotation');
}

# --- Open flags
{
    my $file = opened($m->path('sync'), O_WRONLY | O_CREAT | O_APPEND | O_SYNC);
    syswrite $file, "1\n";
    is(stored('sync'), "1\n", 'O_SYNC and O_APPEND: stored when write returns');
    $file = opened($m->path('sync'), O_WRONLY | O_APPEND | 010000);
    syswrite $file, "2\n";
    is(stored('sync'), "1\n2\n", 'O_DSYNC, too');
    close $file;
    $file = opened($m->path('sync'), O_RDONLY | O_TRUNC);
    is(stored('sync'), '', 'O_RDONLY and O_TRUNC truncate');
}

# --- Open files are stored after a time
my $seconds = do { local $/; <$found> };
cmp_ok($seconds, '<', 4, 'a log is stored while it is open, sooner than a new file');
timing_ok($seconds, '<', 0.3, "within 100 ms, plus the time to look ($seconds)");
wait_until('the new file to be stored', sub { -e $n->path('report') });
is(read_bytes($n->path('report')), 'first page', 'a new file as well');
ok(eval { wait_until('the rewrite', sub { stored('whole') eq 'half' }) }, 'and a rewrite');
my $follower = opened($n->path('service'), O_RDONLY);
is(next_bytes($follower), "started\n", 'another host reads the log');
syswrite $service, "stopped\n";
syswrite $new, ', second page';
close $_ or fail("close: $!") for $service, $replacing, $new;
is(next_bytes($follower), "stopped\n", 'and follows it');
is(stored('report'), 'first page, second page', 'the file goes on');
is(stored('whole'), 'half', 'the replacement is there when closed');
close $follower;
is($_->unmount, 0, 'umount') for $m, $n;

done_testing();
